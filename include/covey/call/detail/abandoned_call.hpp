// What remains of a call whose caller has stopped waiting, until its peer answers.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/task/detail/call_keeper.hpp>

#include <memory>

namespace covey::detail {

struct abandoned_call {
    using reader = void (*)(bytes_view body);

    /// Decodes and destroys the result, which releases the actors and objects that it refers to. Otherwise their owners would keep them
    /// until the transfer expires. Null if the result cannot hold a handle.
    reader discard = nullptr;
    std::shared_ptr<call_keeper> keeper;

    void on_result(bytes_view body) const noexcept {
        if (keeper != nullptr) keeper->has_late_result = true;
        try {
            if (discard != nullptr) discard(body);
        } catch (...) {
            // Nobody wants the result.
        }
    }
};

}  // namespace covey::detail
