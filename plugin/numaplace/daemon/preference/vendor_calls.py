"""Makes a decision's calls to vendor plugins, because the core does no I/O.

The time of these calls does not count towards the decision's deadline, because the kubelet would also wait
for them without numaplace.
"""

import asyncio
from collections.abc import Generator, Mapping

from numaplace.adapters.kubelet.plugin.preference import fallback, response_problem
from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.placement.decide import Decided
from numaplace.core.placement.reasons import VendorChoice
from numaplace.core.placement.vendor import Response
from numaplace.daemon.preference.request import Choose, IncomingCall, Served
from numaplace.util.deadline import Deadline
from numaplace.util.errors import PeerError

VENDORS_SECONDS = 45.0
"""The limit for all calls to vendor plugins in one decision. Each call also has a limit of its own."""


async def with_vendor_calls(
    steps: Generator[PreferredCall, Response, Decided],
    served: Mapping[ResourceName, Served],
    *,
    limit: Deadline,
    limit_seconds: float,
) -> Decided:
    """Run a decision of ``core.placement.decide`` to its end, and make each call that it yields.

    After each call, the decision's ``limit`` starts again with ``limit_seconds``.
    """
    until = asyncio.get_running_loop().time() + VENDORS_SECONDS
    try:
        call = next(steps)
        while True:
            response = await _call_vendor(served[call.resource].choose, call, until=until)
            limit.until_seconds = limit.clock() + limit_seconds
            call = steps.send(response)
    except StopIteration as done:
        decided: Decided = done.value
    return decided


async def vendors_choice_or_first_ids(call: IncomingCall) -> tuple[DeviceId, ...]:
    """Return the vendor plugin's valid choice, or else the must-include and the first available ids."""
    available = fallback(call.available, call.must_include, len(call.available) + len(call.must_include))
    vendor_call = PreferredCall(call.resource, available, tuple(call.must_include), call.size)
    until = asyncio.get_running_loop().time() + VENDORS_SECONDS
    response = await _call_vendor(call.served.choose, vendor_call, until=until)
    if response is None or isinstance(response, VendorChoice):
        return available[: call.size]
    problem = response_problem(response, available=available, must_include=call.must_include, size=call.size)
    return available[: call.size] if problem else tuple(response)


async def _call_vendor(choose: Choose | None, call: PreferredCall, *, until: float) -> Response:
    """Return the vendor plugin's response, or why there is none. ``until`` is a time of the event loop."""
    if choose is None:
        return None
    try:
        async with asyncio.timeout_at(until):
            return await choose(call.available, call.must_include, call.size)
    except TimeoutError:
        return VendorChoice.LATE
    except PeerError as error:
        return VendorChoice.LATE if error.code == "DEADLINE_EXCEEDED" else VendorChoice.FAILED
