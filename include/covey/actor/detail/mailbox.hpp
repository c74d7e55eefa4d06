// Whose turn it is to use an actor, and who comes next.
#pragma once

#include <covey/actor/detail/letters.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/task/event.hpp>
#include <covey/task/semaphore.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <new>
#include <utility>

namespace covey::detail {

/// Of a caller who has to wait. He and the mailbox share it, for either may be done with it first.
class actor_place {
public:
    /// For the mailbox: it is his turn. False: he has left.
    bool grant() noexcept {
        state expected = state::stands;
        if (!m_state.compare_exchange_strong(expected, state::granted, std::memory_order_acq_rel)) return false;
        m_granted.set();
        return true;
    }
    /// For deadlock detection: ends the wait without the turn, unless that has been granted.
    void withdraw() noexcept {
        state expected = state::stands;
        if (m_state.compare_exchange_strong(expected, state::left, std::memory_order_acq_rel)) m_granted.set();
    }
    /// After `wait`.
    bool was_withdrawn() const noexcept { return m_state.load(std::memory_order_acquire) == state::left; }
    /// `co_await place.wait()`: until it is his turn. Throws `stopped`; then, too, he has to leave.
    event::wait_awaiter wait() noexcept { return m_granted.wait(); }
    /// He does not wait any more. True: it was his turn, which he has to pass on.
    [[nodiscard]] bool leave() noexcept { return m_state.exchange(state::left, std::memory_order_acq_rel) == state::granted; }

    /// He has a permit of the mailbox's room, and gives it back when he is done with waiting. For him alone.
    bool has_room = false;

private:
    enum class state : std::uint8_t { stands, granted, left };
    std::atomic<state> m_state{state::stands};
    event m_granted;
};

/// What has been taken out of a mailbox and is not read yet: it belongs to who has the turn. It lies some way from the mailbox, or he and those who write would
/// take the cache line from each other with each letter.
struct letter_reader {
    letter_block* from = nullptr;
    std::uint32_t at = 0;
    std::uint32_t count = 0;               // that were read since the last look
    std::atomic<std::uint32_t> unread{0};  // one-way messages; other threads only look at it
};

/// One has the turn at a time, all others are served in the order in which they came. A caller runs his method himself when it is his turn; what was told
/// is run by whoever works for the mailbox. Who has the turn passes it on by `next`.
///
/// What comes is written to blocks under the lock; who has the turn takes all that is there at once, and reads it without. So one who tells much and the one
/// who works meet once a block and not once a letter.
class actor_mailbox {
public:
    /// So many letters wait at most, beside those that are being worked through.
    explicit actor_mailbox(std::size_t letters_max) : m_room(letters_max) {}
    actor_mailbox(const actor_mailbox&) = delete;
    actor_mailbox& operator=(const actor_mailbox&) = delete;
    /// Nobody has the turn, and so nothing is left.
    ~actor_mailbox() = default;

    /// A caller comes. Null: it is his turn at once.
    std::shared_ptr<actor_place> enter(letter_reader& reader) {
        m_lock.lock();
        if (!m_is_taken) [[likely]] {
            m_is_taken = true;
            m_lock.unlock();
            return nullptr;
        }
        m_lock.unlock();
        return stand(reader);
    }

    /// Whoever writes a letter takes a permit from it before.
    semaphore& room() noexcept { return m_room; }
    /// True: it is the turn of who has written it, who now has to see to it that somebody works.
    template <class Kept>
    [[nodiscard]] bool write(letter::function open, Kept&& values) {
        using written = written_letter<std::remove_cvref_t<Kept>>;
        letter_block* const unused = lock_with_room(sizeof(written));
        std::byte* const at = m_last->at(m_last->written);
        ::new (at) written{open, sizeof(written), std::move(values)};
        m_last->written += sizeof(written);
        if (open != nullptr) ++m_letters;
        __builtin_prefetch(at + 128, 1);  // another core had this memory last
        const bool is_first = !std::exchange(m_is_taken, true);
        m_lock.unlock();
        if (unused != nullptr) [[unlikely]]
            letter_block::free(unused);
        return is_first;
    }

    /// For who has the turn: he is done, and gives it to the next. Null: a caller has it now, or nobody. Otherwise it still is his, and this is what he has to do
    /// with it; the letter stays until he asks again.
    letter* next(letter_reader& reader) noexcept;

    /// Any thread: whether somebody has the turn, and how many one-way messages have not begun. @{
    bool is_taken() noexcept;
    std::size_t backlog(const letter_reader& reader) noexcept;
    /// @}

private:
    std::shared_ptr<actor_place> stand(letter_reader& reader);
    /// The lock is held afterwards, and the last block has room for so much. Gives a block that was made for that and is not needed, or null.
    letter_block* lock_with_room(std::size_t bytes);
    static void gather(const letter_reader& reader) noexcept;
    /// False: there is nothing, and nobody has the turn any more.
    bool take_all(letter_reader& reader) noexcept;

    spin_lock m_lock;
    bool m_is_taken = false;
    std::uint32_t m_letters = 0;      // that have come since the last look, without those of callers
    letter_block* m_first = nullptr;  // of what has come since the last look
    letter_block* m_last = nullptr;
    semaphore m_room;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/mailbox.ipp>
#endif
