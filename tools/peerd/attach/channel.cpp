#include <peerd/attach/channel.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/event.hpp>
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
            const bool is_written = co_await write_whole(m_socket.get(), std::move(item.text));
            if (!is_written) throw std::runtime_error("the connection was closed");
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
    for (;;) {
        std::optional<channel_item> next = co_await from->read();
        if (!next) co_return;
        co_yield covey::moved(*next);
    }
}

/// Never returns, because more may come from the daemon.
covey::task<void> send_items(covey::peer_id daemon, std::uint64_t channel, std::shared_ptr<channel_end> from) {
    covey::stream<channel_item> items = items_of_end(std::move(from));
    co_await covey::remote(covey::on(daemon), write_channel, channel, std::move(items));
    covey::event never;
    co_await never.wait();
}

covey::task<void> receive_items(remote_channel* from, std::shared_ptr<channel_end> to) {
    for (;;) {
        std::optional<channel_item> next = co_await from->items.next();
        if (!next) co_return;
        covey::task<void> writing = to->write(std::move(*next));
        co_await std::move(writing);
    }
}

}  // namespace

std::shared_ptr<channel_end> make_socket_end(descriptor socket) { return std::make_shared<socket_end>(std::move(socket)); }

covey::task<std::unique_ptr<remote_channel>> open_channel_at(covey::peer_id daemon, channel_request request) {
    covey::stream<channel_item> items = covey::remote_stream(covey::on(daemon), open_channel, covey::moved(request));
    std::optional<channel_item> first = co_await items.next();
    if (!first || first->kind != channel_item::type::opened) co_return nullptr;
    co_return std::make_unique<remote_channel>(remote_channel{daemon, std::move(*first), std::move(items)});
}

covey::task<void> join_channel(std::unique_ptr<remote_channel> far, std::shared_ptr<channel_end> near) {
    covey::task<void> receiving = receive_items(far.get(), near), sending = send_items(far->daemon, far->opened.number, near);
    co_await covey::when_any(std::move(receiving), std::move(sending));
}

}  // namespace peerd
