// The calls that have started on a peer, for `peerd stack`, crash reports and deadline enforcement.
#pragma once

#include <covey/call/function_table.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/core/id.hpp>
#include <covey/task/context.hpp>

#include <array>
#include <cstdint>
#include <string>
#include <vector>

namespace covey::detail {

/// Identifies a call at the peer that made it.
struct call_origin {
    peer_id caller{};
    std::uint32_t slot = 0;
    std::uint32_t generation = 0;  ///< 0: the call did not come over a link
};

/// Thread-safe. It is bounded by the coroutine frames that hold its entries.
class running_calls {
    struct shard;

public:
    struct call {
        std::uint64_t id = 0;
        std::uint64_t parent = 0;                  ///< the enclosing call on this peer
        const function_entry* function = nullptr;  ///< null: the main coroutine
        call_origin origin;
        time_point deadline = never;
        duration started{};  ///< by the coarse monotonic clock of the process
        bool is_stolen = false;
        bool is_on_thread = false;  ///< in a snapshot only
        attempt_id attempt{};

        std::string name() const;
        duration elapsed() const noexcept;
    };

    /// Lists a call from `begin` until it is destroyed.
    class entry {
    public:
        entry() noexcept = default;
        entry(const entry&) = delete;
        entry& operator=(const entry&) = delete;
        ~entry();

        /// Stores the call's id in `context`, which the function must run under. Control functions are not listed.
        void begin(running_calls& all, const function_entry* function, task_context& context, call_origin origin,
                   bool is_stolen = false) noexcept;

    private:
        friend class running_calls;
        call m_call;
        shard* m_shard = nullptr;
        entry* m_previous = nullptr;
        entry* m_next = nullptr;
    };

    struct snapshot {
        std::vector<call> calls;  ///< sorted by id
        bool has_finished_any = false;

        /// Returns null if there is no such call.
        const call* find(std::uint64_t id) const noexcept;
        /// Returns the outermost call on this peer that encloses `inner`, which may be `inner` itself.
        const call& root_of(const call& inner) const noexcept;
    };

    running_calls() noexcept;
    snapshot read() const;
    /// For a call that is meant to continue after its deadline.
    void clear_deadline(std::uint64_t id) noexcept;
    /// Returns the attempt that a running call is part of, if any.
    attempt_id attempt_of(std::uint64_t id) const noexcept;

private:
    static constexpr std::size_t shard_count = 16;

    struct alignas(64) shard {
        mutable spin_lock lock;
        entry* first = nullptr;
        std::uint64_t last_id = 0;
        bool has_finished_any = false;
    };
    /// Requires the lock of the shard. Returns null if the call has ended.
    static entry* find(const shard& home, std::uint64_t id) noexcept;

    std::array<shard, shard_count> m_shards;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/running_calls.ipp>
#endif
