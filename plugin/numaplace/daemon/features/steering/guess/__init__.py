"""Steering without the binding gate: predicts the next pod from declared and observed requests.

``core.steering`` defines *steering* and the *binding gate*.
"""
