// claim_result: lets an operation take a value only if it will win its when_any.
#pragma once

#include <covey/task/task.hpp>

namespace covey {

/// For an operation that consumes what it returns, such as a receive: await this after the value has become available, and before
/// taking it. Throws `stopped` if the caller is asked to stop, or has lost a `when_any`. Otherwise no other alternative takes anything,
/// and the caller's alternative wins, provided that it ends without another cancellable wait. A wait inside `shield` keeps the claim.
task<void> claim_result();

/// Undoes `claim_result` if there was nothing to take after all, so that the operation can wait and claim again.
task<void> withdraw_claim();

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/task/impl/claim.ipp>
#endif
