#include <peerd/attach/channel.hpp>

#include <peerd/attach/lasting_channel.hpp>
#include <peerd/common/services.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <sys/socket.h>

namespace peerd {

namespace {

class socket_end final : public channel_end {
public:
    explicit socket_end(descriptor socket) : m_socket(std::move(socket)) {}

    /// After its own end it waits for that of the other direction.
    covey::task<std::optional<channel_item>> read() override {
        if (m_has_read_all) {
            co_await m_has_written_all.wait();
            co_return std::nullopt;
        }
        channel_item item;
        item.text = co_await read_next(m_socket.get());
        m_has_read_all = item.text.empty();
        if (m_has_read_all) item.kind = channel_item::type::end;
        co_return item;
    }

    covey::task<void> write(channel_item item) override {
        if (item.kind == channel_item::type::data) {
            if (!co_await write_whole(m_socket.get(), std::move(item.text))) throw std::runtime_error("the connection was closed");
        } else if (item.kind == channel_item::type::end) {
            shutdown(m_socket.get(), SHUT_WR);
            m_has_written_all.set();
        }
    }

private:
    const descriptor m_socket;
    bool m_has_read_all = false;
    covey::event m_has_written_all;
};

covey::stream<channel_item> items_of_end(std::shared_ptr<channel_end> from) {
    while (std::optional<channel_item> next = co_await from->read()) co_yield std::move(*next);
}

/// Never returns, because more may come from the daemon.
covey::task<void> send_items(covey::peer_id daemon, std::uint64_t channel, std::shared_ptr<channel_end> from) {
    co_await covey::remote(covey::on(daemon), write_channel, channel, items_of_end(std::move(from)));
    co_await covey::event().wait();
}

covey::task<void> receive_items(remote_channel* from, std::shared_ptr<channel_end> to) {
    while (std::optional<channel_item> next = co_await from->items.next()) co_await to->write(std::move(*next));
}

covey::task<std::unique_ptr<remote_channel>> await_opening(covey::peer_id daemon, covey::stream<channel_item> items, std::uint64_t key) {
    std::optional<channel_item> first = co_await items.next();
    if (!first || first->kind != channel_item::type::opened) co_return nullptr;
    co_return std::make_unique<remote_channel>(remote_channel{daemon, std::move(*first), std::move(items), key});
}

covey::task<std::unique_ptr<remote_channel>> connect_lasting(covey::peer_id daemon, channel_request request, std::uint64_t key,
                                                             std::uint32_t timeout_s) {
    covey::stream<channel_item> items = covey::remote_stream(covey::on(daemon), open_lasting_channel, std::move(request), key, timeout_s);
    co_return co_await await_opening(daemon, std::move(items), key);
}

covey::task<void> join_connection(std::unique_ptr<remote_channel> far, std::shared_ptr<channel_end> near) {
    co_await covey::when_any(receive_items(far.get(), near), send_items(far->daemon, far->opened.number, near));
}

/// An observer does not notice by itself that all its daemons have started again.
covey::task<bool> was_replaced(covey::peer_id daemon) {
    covey::peer* const self = find_service<covey::peer>();
    const std::optional<covey::member> known = self != nullptr ? self->find(daemon) : std::nullopt;
    if (!known) co_return false;
    try {
        const covey::mesh::view seen = co_await covey::timeout(self->view_at(known->address()), std::chrono::seconds(3));
        co_return !seen.members.empty() && seen.members.front().id() != daemon;
    } catch (const covey::error&) {
        co_return false;
    }
}

/// Returns null if there will be no further connection, and may then replace `loss`. A daemon that was not silent has gone, and is tried
/// only once.
covey::task<std::unique_ptr<remote_channel>> reconnect(covey::peer_id daemon, std::uint64_t key, bool was_silent,
                                                       std::exception_ptr* loss) {
    const std::chrono::milliseconds give_up = steady_ms() + reconnect_timeout();
    for (;;) {
        try {
            std::unique_ptr<remote_channel> far = co_await covey::timeout(connect_lasting(daemon, {}, key, 0), std::chrono::seconds(10));
            if (far || !was_silent) co_return far;
            break;
        } catch (const covey::error& e) {
            if (!was_silent || e.code() == covey::errc::unknown_peer || e.code() == covey::errc::auth_failed) co_return nullptr;
        }
        if (co_await was_replaced(daemon)) co_return nullptr;
        if (steady_ms() >= give_up) break;
        co_await covey::schedule_after(std::chrono::milliseconds(500));
    }
    *loss = std::make_exception_ptr(covey::error(covey::errc::link_lost, "the connection to the daemon was interrupted for more than " +
                                                                             std::to_string(reconnect_timeout().count()) +
                                                                             " s; set COVEY_RECONNECT_TIMEOUT to wait longer"));
    co_return nullptr;
}

/// Never returns, as the next two. The channel delivers what it has before it fails.
covey::task<void> stay_connected(std::unique_ptr<remote_channel> far, lasting_channel* channel) {
    const covey::peer_id daemon = far->daemon;
    const std::uint64_t key = far->key;
    std::exception_ptr loss;
    while (far) {
        try {
            co_await join_connection(std::exchange(far, nullptr), channel->connect());
            throw covey::error(covey::errc::link_lost, "the daemon has closed the connection");
        } catch (const covey::error&) {
            loss = std::current_exception();
        }
        far = co_await reconnect(daemon, key, channel->was_silent(std::chrono::seconds(30)), &loss);
    }
    channel->fail(loss);
    co_await covey::event().wait();
}

covey::task<void> keep_sending(lasting_channel* channel) {
    co_await channel->send_all();
    co_await covey::event().wait();
}

covey::task<void> keep_beating(lasting_channel* channel) {
    for (;;) {
        co_await covey::schedule_after(lasting_channel::beat_interval);
        channel->beat();
    }
}

}  // namespace

std::shared_ptr<channel_end> make_socket_end(descriptor socket) { return std::make_shared<socket_end>(std::move(socket)); }

covey::task<std::unique_ptr<remote_channel>> open_channel_at(covey::peer_id daemon, channel_request request) {
    using type = channel_request::type;
    if (request.kind != type::probe && request.kind != type::port && request.kind != type::app) {
        const auto timeout_s = static_cast<std::uint32_t>(reconnect_timeout().count());
        co_return co_await connect_lasting(daemon, request, random_id() | (std::uint64_t{1} << 63), timeout_s);
    }
    co_return co_await await_opening(daemon, covey::remote_stream(covey::on(daemon), open_channel, std::move(request)), 0);
}

covey::task<void> join_channel(std::unique_ptr<remote_channel> far, std::shared_ptr<channel_end> near) {
    if (far->key == 0) co_return co_await join_connection(std::move(far), std::move(near));
    const auto channel = std::make_shared<lasting_channel>(std::move(near));
    covey::task<void> connected = stay_connected(std::move(far), channel.get());
    co_await covey::when_any(channel->deliver_all(), std::move(connected), keep_sending(channel.get()), keep_beating(channel.get()));
}

}  // namespace peerd
