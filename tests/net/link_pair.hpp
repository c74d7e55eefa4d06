// Two links over one connection of a fake environment, and what their events were.
#pragma once

#include "fake_environment.hpp"

#include <covey/net/link.hpp>

#include <catch2/catch.hpp>

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace covey::net::test {

using covey::net::link;  // there is a function ::link in POSIX
using wire::frame_header;
using wire::frame_kind;

inline hello introduce(std::uint64_t id) {
    hello h;
    h.cluster = cluster_id::from_name("home");
    h.id = peer_id{id};
    h.epoch = 1;
    h.address = endpoint::v4(0, 0, 0, 0, 7400);
    h.name = "peer";
    return h;
}

inline frame_header header(frame_kind kind, std::uint32_t slot = 0) {
    frame_header h;
    h.kind = kind;
    h.slot = slot;
    return h;
}

inline std::string pattern(std::size_t size, unsigned salt = 0) {
    std::string text(size, '\0');
    char* const bytes = text.data();
    for (std::size_t i = 0; i < size; ++i) bytes[i] = static_cast<char>((i * 7 + i / 251 + salt) & 0xff);
    return text;
}

/// Writes down what happens, in order, and keeps the bodies.
struct recorder : link_events {
    std::vector<std::string> log;
    std::vector<std::pair<frame_header, std::string>> frames;
    std::error_code why;
    std::string text;
    std::function<void(link&, const frame_header&, bytes_view)> reaction;

    void on_link_up(const std::shared_ptr<link>& l) override {
        CHECK(l->is_up());
        log.push_back("up");
    }
    void on_frame(link& l, const frame_header& h, bytes_view body) override {
        if (log.empty() || log.back() != "frames") log.push_back("frames");
        frames.emplace_back(h, std::string(as_text(body)));
        if (reaction) reaction(l, h, body);
    }
    void on_link_down(const std::shared_ptr<link>&, std::error_code code, const std::string& words) override { end("down", code, words); }
    void on_link_failed(const std::shared_ptr<link>&, std::error_code code, const std::string& words) override {
        end("failed", code, words);
    }

    void end(const char* what, std::error_code code, const std::string& words) {
        log.push_back(what);
        why = code;
        text = words;
    }
    bool up() const { return !log.empty() && log.front() == "up"; }
    bool over() const { return !log.empty() && (log.back() == "down" || log.back() == "failed"); }
};

/// Two links over one connection: `a` dialled, `b` accepted.
struct pair_of_links {
    fake_environment env;
    std::shared_ptr<recorder> a_events = std::make_shared<recorder>();
    std::shared_ptr<recorder> b_events = std::make_shared<recorder>();
    link_setup a_setup, b_setup;
    std::unique_ptr<stream_listener> listener;
    std::shared_ptr<link> a, b;

    pair_of_links() {
        a_setup.self = introduce(1);
        b_setup.self = introduce(2);
    }
    ~pair_of_links() {
        for (const auto& l : {a, b}) {
            if (l) l->abort(errc::shut_down, "the test is over");
        }
        a.reset();
        b.reset();
        env.run_for(10s);
        CHECK(env.open_connections() == 0);
    }
    void encrypt() {
        const cluster_key key = cluster_key::generate();
        a_setup.tls = b_setup.tls = std::make_shared<const tls_context>(key, a_setup.self.cluster);
    }
    void listen() {
        listener = env.listen(endpoint::v4(127, 0, 0, 1, 7400), [this](std::unique_ptr<stream_socket> socket) {
            b = std::make_shared<link>(env, b_setup, std::move(socket), b_events);
            b->start();
        });
    }
    void dial() {
        listen();
        a_setup.initiated_by_us = true;
        env.connect(listener->local(), 1s, [this](std::unique_ptr<stream_socket> socket, std::error_code) {
            REQUIRE(socket);
            a = std::make_shared<link>(env, a_setup, std::move(socket), a_events);
            a->start();
        });
    }
    void come_up() {
        dial();
        REQUIRE(env.run_until([this] { return a_events->up() && b_events->up(); }));
    }
    bool both_over() {
        return env.run_until([this] { return a_events->over() && b_events->over(); });
    }
    /// A stranger that sends these bytes to `b`, and what it is told before the end.
    std::string insult(const std::string& bytes) {
        listen();
        const auto raw = raw_stream::dial(env, listener->local());
        raw->write(as_bytes_view(bytes));
        CHECK(env.run_until([&] { return raw->closed && b_events->over(); }, 5s));
        CHECK(b_events->log == std::vector<std::string>{"failed"});
        return raw->received;
    }
};

inline std::string frame(frame_header h, const std::string& body) {
    h.size = static_cast<std::uint32_t>(body.size());
    std::string bytes(frame_header::bytes, '\0');
    store(h, reinterpret_cast<std::byte*>(bytes.data()));
    return bytes + body;
}

}  // namespace covey::net::test
