// Large values of a call, or of its answer, while their bytes come.
#pragma once

#include <covey/task/event.hpp>
#include <covey/wire/codec.hpp>

#include <cstdint>
#include <exception>
#include <memory>

namespace covey::detail {

/// Shared by the link, which may be filling it, the channel, and who waits for it: whoever of them goes first, the memory stays.
class incoming_parts {
public:
    explicit incoming_parts(std::uint64_t bytes) noexcept : m_input(bytes) {}
    incoming_parts(const incoming_parts&) = delete;
    incoming_parts& operator=(const incoming_parts&) = delete;
    COVEY_NOINLINE virtual ~incoming_parts() = default;

    /// For the reading thread, until it is complete.
    wire::apart_input& input() noexcept { return m_input; }
    /// All is there, or `why` says why it never will be.
    void end(std::exception_ptr why = nullptr) noexcept {
        m_failure = std::move(why);
        m_ended.set();
    }
    /// Throws `stopped`; then `check`.
    event::wait_awaiter wait() noexcept { return m_ended.wait(); }
    void check() const {
        if (m_failure) std::rethrow_exception(m_failure);
    }

private:
    wire::apart_input m_input;
    std::exception_ptr m_failure;
    event m_ended;
};

/// Takes ownership. std::make_shared would instantiate a control block for each type of values.
COVEY_NOINLINE inline std::shared_ptr<incoming_parts> adopt_parts(incoming_parts* parts) { return std::shared_ptr<incoming_parts>(parts); }

/// Values that are read from `body`, but for what is large.
template <class Values>
class incoming_values final : public incoming_parts {
public:
    explicit incoming_values(std::uint64_t bytes) : incoming_parts(bytes) {}
    Values values = wire::make_placeholder<Values>();
};

}  // namespace covey::detail
