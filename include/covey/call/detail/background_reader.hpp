// Runs a stream's body apart from its reader, so that cancelling a read leaves the body running.
#pragma once

#include <covey/call/trace.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/task/detail/awaited_source.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/event.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <optional>
#include <utility>

namespace covey::detail {

/// A copy of `task_context::turn` that outlives the method that it was made in.
struct saved_turn {
    virtual ~saved_turn() = default;

    const actor_turn* turn = nullptr;
    bool is_reentrant = false;  ///< one of its actors on this peer admits calls into the turn
};
/// Creates or updates the copy. The actor module sets this.
inline void (*save_turn)(const actor_turn& turn, owning_ptr<saved_turn>& to) = nullptr;

/// Reads one item at a time. A step begins on the reader's thread, under a copy of its context with another stop token.
class background_reader : work_item, public std::enable_shared_from_this<background_reader> {
public:
    /// `may_reenter`: the body may run inside the turn of a reentrant actor that reads it, and then must not outlive the read.
    explicit background_reader(bool may_reenter) noexcept : work_item(&on_step_end), m_may_reenter(may_reenter) {}
    virtual ~background_reader() = default;

    /// Begins a step. The result of the previous one must have been taken.
    void start(const task_context& reader);
    bool is_idle() const noexcept { return m_idle.is_set(); }
    /// Waits for the end of the step. Returns false if the caller is stopped first; the peer then owns the step.
    task<bool> wait();
    /// Waits for the end of the step, and ignores the caller's stop token.
    task<void> wait_shielded();
    void request_stop() noexcept { m_stop.request_stop(); }
    /// Destroys the stream: at once, or after a pending step, which is asked to stop.
    void close() noexcept;

protected:
    /// Throws what the step threw.
    void check_step() { m_step->result(); }

private:
    virtual task<void> step() = 0;
    virtual void destroy_stream() noexcept = 0;

    static void on_step_end(work_item* item);
    static task<void> supervise(std::shared_ptr<background_reader> self);

    const bool m_may_reenter;
    bool m_is_attached = false;  // the step runs under the reader's own stop token
    bool m_is_supervised = false;
    wait_source m_keeping{stop_token(), nullptr};  // holds the reader's call_keeper
    awaited_source m_stop{m_keeping.get_token()};
    task_context m_context;
    trace_context m_trace;
    owning_ptr<saved_turn> m_turn;
    std::optional<root_task<void>> m_step;
    event m_idle{true};

    spin_lock m_lock;
    std::shared_ptr<background_reader> m_running;  // itself, during a step
    bool m_is_closed = false;
};

template <class T>
class background_reader_of final : public background_reader {
public:
    background_reader_of(stream<T> items, bool may_reenter) noexcept : background_reader(may_reenter), m_items(std::move(items)) {}

    /// Returns the stream that reads from it, and closes it when destroyed.
    static stream<T> read(std::shared_ptr<background_reader_of> self) { return read_until_closed(owner(std::move(self))); }

private:
    struct owner {
        explicit owner(std::shared_ptr<background_reader_of> of) noexcept : reader(std::move(of)) {}
        owner(owner&&) noexcept = default;
        ~owner() {
            if (reader != nullptr) reader->close();
        }
        std::shared_ptr<background_reader_of> reader;
    };

    static stream<T> read_until_closed(owner held) {
        background_reader_of& self = *held.reader;
        for (;;) {
            const task_context& reader = co_await get_context();
            self.start(reader);
            while (!self.is_idle()) {
                const bool has_ended = co_await self.wait();
                if (!has_ended) co_yield interruption<T>();
            }
            self.check_step();
            if (!self.m_item) co_return;
            co_yield std::move(*self.m_item);
        }
    }

    task<void> step() override {
        m_item.reset();
        std::optional<T> item = co_await m_items.next();
        if (item) m_item.emplace(std::move(*item));
    }
    void destroy_stream() noexcept override {
        m_item.reset();
        m_items = {};
    }

    stream<T> m_items;
    std::optional<T> m_item;
};

template <class T>
stream<T> read_in_background(stream<T> items, bool may_reenter = false) {
    return background_reader_of<T>::read(std::make_shared<background_reader_of<T>>(std::move(items), may_reenter));
}

}  // namespace covey::detail

// The implementation comes with remote.hpp.
