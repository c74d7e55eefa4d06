#include <peerd/attach/lasting_channel.hpp>

#include <ctime>

namespace peerd {

namespace {

/// It ends before a peer is suspected.
constexpr std::chrono::milliseconds brief_silence{1200};
/// Half of the time after which a link is given up.
constexpr std::chrono::seconds long_silence{10};

std::chrono::milliseconds time_since_boot() {
    timespec now{};
    clock_gettime(CLOCK_BOOTTIME, &now);
    return std::chrono::seconds(now.tv_sec) + std::chrono::milliseconds(now.tv_nsec / 1'000'000);
}

}  // namespace

class lasting_channel::connection final : public channel_end {
public:
    connection(std::shared_ptr<lasting_channel> of, std::uint64_t number) : m_of(std::move(of)), m_number(number) {}
    connection(const connection&) = delete;
    connection& operator=(const connection&) = delete;
    ~connection() override {
        const std::lock_guard lock(m_of->m_mutex);
        if (m_of->m_latest == m_number) m_of->m_is_connected = false;
    }

    covey::task<std::optional<channel_item>> read() override {
        for (;;) {
            {
                const std::lock_guard lock(m_of->m_mutex);
                if (m_of->m_latest != m_number) co_return std::nullopt;
                if (std::optional<channel_item> item = m_of->m_window.next(m_place)) co_return item;
                m_of->m_has_output.reset();
            }
            co_await m_of->m_has_output.wait();
        }
    }

    /// It never waits, so signs of life pass an end that is slow.
    covey::task<void> write(channel_item item) override {
        const bool is_acknowledgement = item.kind == channel_item::type::acknowledged;
        {
            const std::lock_guard lock(m_of->m_mutex);
            const std::chrono::milliseconds now = time_since_boot();
            if (now - std::exchange(m_of->m_heard, now) > long_silence) m_of->m_returned = now;
            m_of->m_window.receive(m_place, std::move(item));
        }
        (is_acknowledgement ? m_of->m_has_room : m_of->m_has_input).set();
        co_return;
    }

private:
    const std::shared_ptr<lasting_channel> m_of;
    const std::uint64_t m_number;
    item_window::connection m_place;  // guarded as the window
};

lasting_channel::lasting_channel(std::shared_ptr<channel_end> end) : m_end(std::move(end)), m_heard(time_since_boot()) {}

std::shared_ptr<channel_end> lasting_channel::connect() {
    const std::lock_guard lock(m_mutex);
    m_is_connected = true;
    m_heard = time_since_boot();
    m_returned.reset();
    m_window.acknowledge_soon();
    return std::make_shared<connection>(shared_from_this(), ++m_latest);
}

bool lasting_channel::is_connected() const {
    const std::lock_guard lock(m_mutex);
    return m_is_connected;
}

covey::task<void> lasting_channel::send_all() {
    const auto has_room = [this] {
        const std::lock_guard lock(m_mutex);
        m_has_room.reset();
        return m_window.has_room();
    };
    for (;;) {
        while (!has_room()) co_await m_has_room.wait();
        std::optional<channel_item> next = co_await m_end->read();
        {
            const std::lock_guard lock(m_mutex);
            if (!next || m_is_closed) co_return;
            m_window.push(std::move(*next));
        }
        m_has_output.set();
    }
}

covey::task<void> lasting_channel::deliver_all() {
    for (;;) {
        std::optional<channel_item> next;
        bool owes_acknowledgement = false;
        {
            const std::lock_guard lock(m_mutex);
            m_has_input.reset();
            next = m_window.take();
            owes_acknowledgement = m_window.owes_acknowledgement();
            if (!next && m_failure) std::rethrow_exception(m_failure);
        }
        if (owes_acknowledgement) m_has_output.set();
        if (!next) {
            co_await m_has_input.wait();
            continue;
        }
        if (next->kind == channel_item::type::closed) {
            if (!next->text.empty()) throw std::runtime_error(next->text);
            co_return;
        }
        co_await m_end->write(std::move(*next));
    }
}

void lasting_channel::beat() {
    {
        const std::lock_guard lock(m_mutex);
        m_window.acknowledge_soon();
    }
    m_has_output.set();
    m_end->note_silence(silence() > brief_silence);
}

void lasting_channel::close(std::string failure) {
    {
        const std::lock_guard lock(m_mutex);
        if (!std::exchange(m_is_closed, true)) m_window.push({channel_item::type::closed, 0, std::move(failure)});
    }
    m_has_output.set();
}

void lasting_channel::fail(std::exception_ptr failure) {
    {
        const std::lock_guard lock(m_mutex);
        m_failure = std::move(failure);
    }
    m_has_input.set();
}

std::chrono::milliseconds lasting_channel::silence() const {
    const std::lock_guard lock(m_mutex);
    return time_since_boot() - m_heard;
}

bool lasting_channel::was_silent(std::chrono::milliseconds within) const {
    const std::lock_guard lock(m_mutex);
    const std::chrono::milliseconds now = time_since_boot();
    return now - m_heard > long_silence || (m_returned && now - *m_returned < within);
}

}  // namespace peerd
