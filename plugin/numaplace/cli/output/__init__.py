"""Tables, drawings and documents that several groups of commands print."""
