// Calls that take effect once and in order, however often they come: a state machine at the one who serves them, and a part of his state.
#pragma once

#include <covey/actor/detail/delivery.hpp>
#include <covey/core/error.hpp>
#include <covey/core/time.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

namespace covey::detail {

/// Not thread-safe.
class deliveries {
public:
    /// Of senders that have not been heard for so long nothing is kept. Whoever calls repeats it more often.
    static constexpr duration remembered_for = std::chrono::minutes(5);

    enum class verdict : std::uint8_t {
        run,    ///< now; `finish` follows
        early,  ///< others of its sender come first: ask again when something has changed
        runs,   ///< this very call does: the same
        answered,
        given_up  ///< its sender does not want it any more
    };
    verdict arrive(const delivery_number& call, time_point now);
    void finish(const delivery_number& call, method_outcome how);
    /// Null: it has none. Valid until the next change.
    const method_outcome* answer(const delivery_number& call) const noexcept;

    /// Returns the number of the sender's first call that has not begun.
    std::uint64_t next_of(std::uint64_t sender) const noexcept;
    /// Notes that the sender has given up a call that has arrived and has no answer yet.
    void abandon(const delivery_number& call) { m_all[call.sender].abandoned.insert(call.number); }
    bool is_abandoned(const delivery_number& call) const noexcept;

    /// What has ended, for who goes on from here: calls that have begun and not ended begin anew there.
    struct sender_record {
        std::uint64_t sender = 0;
        std::uint64_t next = 0;
        std::vector<std::pair<std::uint64_t, method_outcome>> answers;
    };
    std::vector<sender_record> save() const;
    void restore(std::vector<sender_record> all, time_point now);
    /// Of a call that is not to run again, though others before it are.
    void set_answer(const delivery_number& call, method_outcome how) { m_all[call.sender].begun[call.number] = std::move(how); }

private:
    struct conversation {
        std::uint64_t next = 0;                                        // the first that has not begun
        std::map<std::uint64_t, std::optional<method_outcome>> begun;  // without an answer: it runs
        std::set<std::uint64_t> abandoned;                             // of those without an answer
        time_point heard{};
    };
    conversation& find(const delivery_number& call, time_point now);

    std::map<std::uint64_t, conversation> m_all;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/deliveries.ipp>
#endif
