// The calls of a peer without its membership: links are dialled by hand, so that the other side can be anything.
#pragma once

#include <cluster/process.hpp>

#include <covey/call/detail/remote_awaiter.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/service.hpp>
#include <covey/mesh/view.hpp>
#include <covey/net/asio_environment.hpp>
#include <covey/net/link_table.hpp>

#include <chrono>
#include <condition_variable>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>

#include <malloc.h>

namespace covey_test {

/// Threads and sockets. Whoever uses the environment goes first; see net::link_table.
struct machine {
    explicit machine(unsigned n = 2) : threads(std::make_unique<covey::pool>(covey::pool_options{.threads = n})), env(*threads) {}
    ~machine() { threads.reset(); }
    std::unique_ptr<covey::pool> threads;
    covey::asio_environment env;
};

class caller final : public covey::net::link_events {
public:
    caller(covey::environment& env, std::uint64_t id, const covey::net::link_config& config = {},
           const covey::net::link_limits& limits = {}, std::uint32_t credit = 1024)
        : m_links(env, config, hello_of(id, credit), std::nullopt, *this, limits),
          m_calls(env, m_links, context_on(env), covey::peer_id{id}, credit, [] { return std::make_shared<const covey::mesh::view>(); }) {}
    ~caller() override { close(); }

    static covey::net::hello hello_of(std::uint64_t id, std::uint32_t credit = 1024) {
        covey::function_table::instance().freeze();  // as a peer does when it starts
        covey::net::hello h;
        h.cluster = covey::cluster_id::from_name(own_cluster());
        h.id = covey::peer_id{id};
        h.epoch = 1;
        h.name = "p" + std::to_string(id);
        h.build_id = "0123";
        h.call_credit = credit;
        h.table_digest = covey::function_table::instance().digest();
        return h;
    }
    static covey::task_context context_on(covey::environment& env) {
        covey::task_context c;
        c.scheduler = &env.workers();
        return c;
    }

    covey::endpoint listen() { return m_links.listen(covey::endpoint::v4(127, 0, 0, 1, 0)); }
    covey::net::link_table& links() noexcept { return m_links; }
    covey::call_service& calls() noexcept { return m_calls; }

    /// Blocks until there is a link, and gives who is at its other end.
    covey::peer_id connect(const covey::endpoint& to) {
        struct answer {
            std::mutex mutex;
            std::condition_variable changed;
            bool has_come = false;
            covey::peer_id peer;
            std::string why;
        };
        const auto a = std::make_shared<answer>();
        m_links.connect(to, {}, std::chrono::seconds(30),
                        [a](const std::shared_ptr<covey::net::link>& l, std::error_code, std::string text) {
                            const std::lock_guard lock(a->mutex);
                            if (l) a->peer = l->peer();
                            a->why = std::move(text);
                            a->has_come = true;
                            a->changed.notify_all();
                        });
        std::unique_lock lock(a->mutex);
        if (!a->changed.wait_for(lock, std::chrono::seconds(60), [&] { return a->has_come; }) || !a->peer) throw std::runtime_error(a->why);
        return a->peer;
    }

    /// Calls F there, over the link that is up.
    template <auto F, class... Args>
    auto call(covey::peer_id to, covey::duration deadline, Args... args) {
        using target = covey::detail::call_target<covey::detail::fn_t<F>, Args...>;
        return attempt<typename target::signature>(to, deadline, F, covey::expose<F>::entry,
                                                   typename target::signature::values(std::move(args)...));
    }

    void close() {
        m_calls.close("the test is over");
        m_links.close();
    }

private:
    template <class Signature, class F>
    covey::task<typename Signature::result> attempt(covey::peer_id to, covey::duration deadline, F f, const covey::function_entry& entry,
                                                    typename Signature::values values) {
        covey::detail::call_terms terms;
        if (deadline > covey::duration::zero()) terms.deadline = covey::after(m_calls.env().now(), deadline);
        std::shared_ptr<covey::call_channel> channel = co_await m_calls.connect(to, terms.deadline, entry);
        covey::detail::call_of<Signature, F> made(f, values);
        co_await covey::detail::remote_awaiter(std::move(channel), entry, made, terms);
        co_return made.get_result();
    }

    void on_link_up(const std::shared_ptr<covey::net::link>& l) override { m_calls.on_link_up(l); }
    void on_frame(covey::net::link& l, const covey::wire::frame_header& h, covey::bytes_view body) override {
        if (h.kind != covey::wire::frame_kind::mesh) m_calls.on_frame(l, h, body);
    }
    covey::net::part_room on_part(covey::net::link& l, const covey::wire::frame_header& h) override { return m_calls.on_part(l, h); }
    void on_part_end(covey::net::link& l, const covey::wire::frame_header& h) override { m_calls.on_part_end(l, h); }
    void on_link_down(const std::shared_ptr<covey::net::link>& l, std::error_code why, const std::string& text) override {
        m_calls.on_link_down(l, static_cast<covey::errc>(why.value()), text);
    }

    covey::net::link_table m_links;
    covey::call_service m_calls;
};

/// How often a test of volume does its thing: more if the environment says so.
inline std::size_t volume(const char* variable, std::size_t otherwise) {
    const char* const given = std::getenv(variable);
    return given != nullptr ? static_cast<std::size_t>(std::max(1L, std::atol(given))) : otherwise;
}

/// Bytes that this process has allocated and not freed. Nothing under a sanitizer, which keeps what was freed.
inline std::size_t allocated_bytes() {
    const struct mallinfo2 now = mallinfo2();
    return now.uordblks + now.hblkhd;
}

}  // namespace covey_test
