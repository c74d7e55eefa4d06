// The calls of a link whose other side keeps to no rule: calls, answers, items, credit, parts of large values, cancels, in any order, to
// anybody, of any size, while this side calls, gives up, waits for room and is reconnected.
#pragma once

#include <covey/call/detail/called_name.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/remote_awaiter.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/service.hpp>
#include <covey/core/hash.hpp>
#include <covey/net/link_table.hpp>
#include <covey/peer.hpp>  // defines service_of
#include <covey/task/scope.hpp>
#include <covey/wire/codec.hpp>

#include <fuzz/targets/link_driver.hpp>

#include <array>
#include <list>
#include <map>
#include <string>
#include <utility>
#include <vector>

namespace covey_fuzz {

// What it serves. Names are the functions' own, so they stay as they are.
inline std::string dispatch_echo(std::string text) { return text; }
inline std::uint64_t dispatch_sum(const std::vector<std::vector<std::uint32_t>>& rows) {
    std::uint64_t sum = 0;
    for (const auto& row : rows) {
        for (const std::uint32_t n : row) sum += n;
    }
    return sum;
}
inline task<int> dispatch_sleep(std::uint16_t ms) {
    co_await schedule_after(std::chrono::milliseconds(ms));
    co_return 1;
}
inline void dispatch_throw(std::string text) { throw std::runtime_error(text); }
inline std::string dispatch_large(std::uint16_t bytes) { return std::string(std::size_t{bytes} * 4, 'x'); }
inline stream<int> dispatch_count(std::uint16_t n) {
    for (int i = 0; i < n; ++i) co_yield i;
}
inline task<int> dispatch_read(stream<int> numbers) {
    int sum = 0;
    while (const std::optional<int> each = co_await numbers.next()) {
        sum = static_cast<int>(static_cast<unsigned>(sum) + static_cast<unsigned>(*each));
    }
    co_return sum;
}

}  // namespace covey_fuzz

template struct covey::expose<covey_fuzz::dispatch_echo>;
template struct covey::expose<covey_fuzz::dispatch_sum>;
template struct covey::expose<covey_fuzz::dispatch_sleep>;
template struct covey::expose<covey_fuzz::dispatch_throw>;
template struct covey::expose<covey_fuzz::dispatch_large>;
template struct covey::expose<covey_fuzz::dispatch_count>;
template struct covey::expose<covey_fuzz::dispatch_read>;

namespace covey_fuzz {

class dispatch_run {
public:
    explicit dispatch_run(bytes_view bytes)
        : m_in(bytes), m_service(m_env, m_links, context(), peer_id{1}, credit, [] { return std::make_shared<const mesh::view>(); }) {}

    /// Also when something did not hold: links tell the service of their end.
    ~dispatch_run() {
        m_links.close();
        m_env.drain();
        for (calling& c : m_calls) c.stop.request_stop();
        m_env.drain();
    }
    dispatch_run(const dispatch_run&) = delete;
    dispatch_run& operator=(const dispatch_run&) = delete;

    void run() {
        m_links.listen(endpoint::v4(127, 0, 0, 1, 7001));
        for (unsigned n = 0; !m_in.empty() && n < 512; ++n) {
            if (!m_other) connect();
            step();
            look_at_what_it_sent();
            require(m_service.serving() <= credit, "it serves more than it granted");
        }
        // Left alone, everything ends: what we called, what it serves, the link.
        if (m_other) m_env.give_room(*m_other, SIZE_MAX);
        m_env.wait(std::chrono::minutes(10));
        require(!m_other || m_other->over, "a silent link is kept");
        require(m_service.serving() == 0, "a call is served for nobody");
        for (const calling& c : m_calls) require(c.ended == 1, "a call of ours did not end, or twice");
        require(!m_has_mute_error, "an error without words");
    }

private:
    static constexpr std::uint32_t credit = 6;          // of theirs
    static constexpr std::uint32_t credit_of_ours = 4;  // more of ours wait
    static constexpr std::uint32_t body_max = 200'000;

    using key = std::pair<std::uint32_t, std::uint32_t>;  // slot, generation

    struct calling {
        stop_source stop;
        unsigned ended = 0;
    };

    struct events final : net::link_events {
        explicit events(dispatch_run& r) noexcept : owner(r) {}
        void on_link_up(const std::shared_ptr<net::link>& l) override { owner.m_service.on_link_up(l); }
        void on_frame(net::link& l, const wire::frame_header& h, bytes_view body) override {
            if (h.kind != wire::frame_kind::mesh) owner.m_service.on_frame(l, h, body);
        }
        net::part_room on_part(net::link& l, const wire::frame_header& h) override { return owner.m_service.on_part(l, h); }
        void on_part_end(net::link& l, const wire::frame_header& h) override { owner.m_service.on_part_end(l, h); }
        void on_link_down(const std::shared_ptr<net::link>& l, std::error_code why, const std::string& text) override {
            owner.m_service.on_link_down(l, static_cast<errc>(why.value()), text);
        }
        dispatch_run& owner;
    };

    task_context context() {
        task_context c;
        c.scheduler = &m_env;
        return c;
    }
    static net::link_config config() {
        net::link_config c;
        c.body_bytes_max = body_max;
        c.read_bytes = 512;
        c.send_high = 4096;
        c.send_low = 1024;
        c.send_max = 16384;
        return c;
    }

    void connect() {
        m_other = m_env.knock();
        m_asked.clear();
        m_theirs.clear();
        m_announced.clear();
        m_promised.clear();
        m_is_garbled = false;
        net::hello h = hello_of(2);
        const std::uint8_t how = m_in.byte();
        m_is_same = how % 4 != 0;
        if (m_is_same) h.table_digest = function_table::instance().digest();
        h.call_credit = credit_of_ours;
        h.body_bytes_max = hello_limit;
        byte_buffer out;
        append_hello(out, h);
        m_env.feed(*m_other, out);
        require(m_links.find(peer_id{2}) != nullptr, "a right hello is refused");
    }

    void step() {
        const std::uint8_t what = m_in.byte();
        switch (what % 20) {
            case 0:
            case 1:
            case 2:
            case 3: return call_it(what / 16);
            case 4: return answer(wire::frame_kind::reply);
            case 5: return answer(wire::frame_kind::failure);
            case 6: return cancel();
            case 7:
            case 8:
            case 9: return call(what / 16);
            case 10:
                if (!m_calls.empty()) std::next(m_calls.begin(), m_in.byte() % std::ptrdiff_t(m_calls.size()))->stop.request_stop();
                return m_env.drain();
            case 11: return m_env.wait(std::chrono::milliseconds(m_in.byte()));
            case 12: return m_env.give_room(*m_other, what < 128 ? m_in.number<std::uint16_t>() : SIZE_MAX);
            case 13: {
                // Any frame.
                wire::frame_header h;
                h.kind = static_cast<wire::frame_kind>(m_in.byte() % 14);
                h.slot = m_in.byte();
                h.generation = m_in.byte();
                h.function = m_in.byte();
                h.flags = m_in.byte();
                return send(h, m_in.take(m_in.byte()));
            }
            case 14:
                if (what / 16 == 0) m_env.hang_up(*m_other);
                if (what / 16 == 1) m_service.on_peer_lost(peer_id{2}, "it is said to be dead");
                return m_env.drain();
            case 15:
            case 16: return part();
            case 17: return item();
            case 18: return give_credit();
            default: {
                byte_buffer noise;
                noise.append(m_in.take(m_in.byte()));
                m_is_garbled = m_is_garbled || !noise.empty();
                m_env.feed(*m_other, noise);
            }
        }
        if (m_other->over) m_other = nullptr;
    }

    void send(wire::frame_header h, bytes_view body) {
        if (h.kind == wire::frame_kind::call) ++m_asked[{h.slot, h.generation}];
        byte_buffer out;
        append_frame(out, h, body);
        // Sometimes in pieces, sometimes only half of it.
        const std::uint8_t how = m_in.byte();
        const bool is_half = how % 64 == 63;
        m_is_garbled = m_is_garbled || is_half;
        m_env.feed(*m_other, is_half ? out.view().first(out.size() / 2) : out.view(), how % 4 == 0 ? 1u + how : SIZE_MAX);
        if (m_other->over) m_other = nullptr;
    }

    /// A call of theirs: of a function that there is or not, with arguments that decode or not, in a slot that is free or not.
    void call_it(unsigned which) {
        wire::frame_header h;
        h.kind = wire::frame_kind::call;
        h.slot = m_in.byte() % (credit + 2);
        h.generation = m_in.byte() % 4;
        h.deadline_us = m_in.byte() * 500u;
        static const std::array<const function_entry*, 7> entries{
            &expose<dispatch_echo>::entry,  &expose<dispatch_sum>::entry,   &expose<dispatch_sleep>::entry, &expose<dispatch_throw>::entry,
            &expose<dispatch_large>::entry, &expose<dispatch_count>::entry, &expose<dispatch_read>::entry};
        const function_entry& entry = *entries[which % entries.size()];
        byte_buffer body;
        byte_writer w(body);
        const std::uint8_t form = m_in.byte();
        if (form % 8 == 0 || !m_is_same) {
            h.flags = wire::call_by_name;
            detail::called_name name = detail::called_name::of(entry, 0);
            if (form == 0) name.name = 1;
            name.append_to(body);
        } else {
            h.function = form % 32 == 1 ? m_in.number<std::uint32_t>() : entry.index.load();
        }
        if (form / 8 % 4 == 1) h.flags |= wire::call_told;
        if (&entry == entries[5]) {
            w.number(std::uint32_t{m_in.byte()});
            w.number(std::uint64_t{m_in.number<std::uint16_t>()});
        }
        if (form >= 240) {
            body.append(m_in.take(m_in.byte()));
        } else if (&entry == entries[1]) {
            wire::encode(body, std::vector<std::vector<std::uint32_t>>(m_in.byte(), std::vector<std::uint32_t>(m_in.byte() % 4, 7u)));
        } else if (&entry == entries[0] && form / 8 % 4 == 2) {
            // A large text that follows in parts, as many bytes as it says, or not.
            const std::uint64_t n = wire::apart_min + m_in.byte();
            w.varint(n);
            w.number(n + (form % 8 == 7 ? 1 : 0));
            h.flags |= wire::in_parts;
            m_announced.push_back({{h.slot, h.generation}, wire::of_argument, n});
        } else if (&entry == entries[6]) {
            // Its items come by themselves.
        } else if (&entry == entries[2] || &entry == entries[4] || &entry == entries[5]) {
            wire::encode(body, m_in.number<std::uint16_t>());
        } else {
            wire::encode(body, std::string(as_text(m_in.take(m_in.byte()))));
        }
        send(h, body);
    }

    /// To a call of ours, or to none.
    void answer(wire::frame_kind kind) {
        wire::frame_header h;
        h.kind = kind;
        const std::uint8_t whom = m_in.byte();
        const bool is_asked = !m_theirs.empty() && whom < 240;
        if (is_asked) {
            const auto at = std::next(m_theirs.begin(), whom % std::ptrdiff_t(m_theirs.size()));
            h.slot = at->first;
            h.generation = at->second;
            m_theirs.erase(at);
        } else {
            h.slot = m_in.byte();
            h.generation = m_in.byte();
        }
        byte_buffer body;
        if (kind == wire::frame_kind::reply && whom % 8 == 1) {
            const std::uint64_t n = wire::apart_min + m_in.byte();
            byte_writer w(body);
            w.varint(n);
            w.number(n);
            h.flags |= wire::in_parts;
            m_announced.push_back({{h.slot, h.generation}, 0, n});
        } else if (kind == wire::frame_kind::reply && whom % 4 != 0) {
            wire::encode(body, std::string(as_text(m_in.take(m_in.byte()))));
        } else if (kind == wire::frame_kind::failure && whom % 4 != 0) {
            byte_writer w(body);
            w.number(static_cast<failure_kind>(m_in.byte() % 5));
            w.number(m_in.number<std::uint16_t>());
            w.text(as_text(m_in.take(m_in.byte())));
            w.text(as_text(m_in.take(m_in.byte())));
        } else {
            body.append(m_in.take(m_in.byte()));
        }
        send(h, body);
    }

    void cancel() {
        wire::frame_header h;
        h.kind = wire::frame_kind::cancel;
        const std::uint8_t whom = m_in.byte();
        if (!m_asked.empty() && whom < 200) {
            const key k = std::next(m_asked.begin(), whom % std::ptrdiff_t(m_asked.size()))->first;
            h.slot = k.first;
            h.generation = k.second;
        } else {
            h.slot = m_in.number<std::uint32_t>();
            h.generation = m_in.byte();
        }
        send(h, {});
    }

    /// Of a large value that was announced, or of none.
    void part() {
        wire::frame_header h;
        h.kind = wire::frame_kind::part;
        const std::uint8_t which = m_in.byte();
        std::size_t n = std::size_t{m_in.byte()} * (which % 2 == 0 ? 1u : 1000u);
        if (!m_announced.empty() && which < 240) {
            announced& a = m_announced[which / 4 % m_announced.size()];
            h.slot = a.of.first;
            h.generation = a.of.second;
            h.flags = a.direction;
            if (which % 4 != 0) n = std::min<std::size_t>(n, a.left);
            if (which % 4 == 3) n = a.left;
            a.left -= std::min<std::uint64_t>(n, a.left);
        } else {
            h.slot = m_in.byte();
            h.flags = m_in.byte() % 2;
        }
        std::erase_if(m_announced, [](const announced& a) { return a.left == 0; });
        byte_buffer body;
        std::fill_n(body.prepare(n), n, std::byte{'p'});
        body.commit(n);
        send(h, body);
    }
    /// To a function that reads a stream, or to none; a value, or none.
    void item() {
        wire::frame_header h = of_somebody(wire::frame_kind::item);
        h.flags = m_in.byte() % 4;
        byte_buffer body;
        if (h.flags != (wire::of_argument | wire::last_item)) wire::encode(body, 7);
        send(h, body);
    }
    void give_credit() {
        wire::frame_header h = of_somebody(wire::frame_kind::credit);
        h.flags = m_in.byte() % 2;
        byte_buffer body;
        byte_writer w(body);
        w.number(std::uint32_t{m_in.byte()});
        w.number(std::uint64_t{m_in.number<std::uint16_t>()});
        send(h, body);
    }
    /// One of their calls without an answer, as a rule.
    wire::frame_header of_somebody(wire::frame_kind kind) {
        wire::frame_header h;
        h.kind = kind;
        const std::uint8_t whom = m_in.byte();
        if (!m_asked.empty() && whom < 250) {
            const key k = std::next(m_asked.begin(), whom % std::ptrdiff_t(m_asked.size()))->first;
            h.slot = k.first;
            h.generation = k.second;
        } else {
            h.slot = whom;
        }
        return h;
    }

    /// A call of ours.
    void call(unsigned which) {
        if (m_calls.size() >= 64) return;
        calling& c = m_calls.emplace_back();
        task_context under = context();
        under.stop = c.stop.get_token();
        m_scopes.emplace_back(under).spawn(await_call(c, which));
        m_env.drain();
    }
    task<void> await_call(calling& c, unsigned which) {
        using target = detail::call_target<detail::fn_t<dispatch_echo>, std::string>;
        const target::signature::values arguments(std::string(m_in.byte() * (which == 0 ? 40u : which < 4 ? 400u : 1u), 'a'));
        detail::call_terms terms;
        if (which % 2 != 0) terms.deadline = m_env.now() + std::chrono::milliseconds(m_in.byte());
        const function_entry& entry = expose<dispatch_echo>::entry;
        const auto f = target::keep(fn<dispatch_echo>);
        try {
            std::shared_ptr<call_channel> channel = co_await m_service.connect(peer_id{2}, terms.deadline, entry);
            detail::call_of<target::signature, target::kept> call(f, arguments);
            co_await detail::remote_awaiter(std::move(channel), entry, call, terms);
            static_cast<void>(call.get_result());
        } catch (const stopped&) {
        } catch (const remote_error&) {
        } catch (const error& e) {
            m_has_mute_error = m_has_mute_error || e.what()[0] == '\0';
        }
        ++c.ended;
    }

    void look_at_what_it_sent() {
        if (!m_other) return;
        read_frames(m_other->written, [&](const wire::frame_header& h, bytes_view body) {
            using kind = wire::frame_kind;
            require(h.size <= hello_limit, "it sends more than the other side takes");
            const key k{h.slot, h.generation};
            if ((h.kind == kind::call || h.kind == kind::reply) && (h.flags & wire::in_parts) != 0) {
                require(body.size() >= 8, "large values that are not announced");
                const auto bytes = byte_reader(body.last(8)).number<std::uint64_t>();
                require(bytes >= wire::apart_min && bytes + h.size <= hello_limit, "large values that are small, or too large");
                m_promised[{h.kind == kind::call, k}] = bytes;
            } else if (h.kind == kind::part) {
                const auto promised = m_promised.find({(h.flags & wire::of_argument) != 0, k});
                require(promised != m_promised.end() && promised->second >= h.size, "a part that was not announced");
                promised->second -= h.size;
            }
            if (h.kind == kind::call) {
                require(h.slot < credit_of_ours, "a call beyond the credit");
                require(std::find(m_theirs.begin(), m_theirs.end(), k) == m_theirs.end(), "a slot is used twice");
                m_theirs.push_back(k);
            } else if (h.kind == kind::reply || h.kind == kind::failure) {
                if (m_is_garbled) return;
                const auto asked = m_asked.find(k);
                require(asked != m_asked.end(), "an answer to what was not asked, or a second one");
                if (--asked->second == 0) m_asked.erase(asked);
                require(h.kind == kind::reply || body.size() >= 3, "a failure that says nothing");
            } else if (h.kind == kind::cancel) {
                require(h.slot < credit_of_ours, "a cancel of what was not called");
            }
        });
    }

    static constexpr std::uint32_t hello_limit = 100'000;

    choices m_in;
    driven_environment m_env;
    events m_events{*this};
    net::link_table m_links{m_env, config(), hello_of(1), std::nullopt, m_events};
    call_service m_service;
    std::shared_ptr<connection> m_other;
    bool m_is_same = true;
    bool m_is_garbled = false;  // it was sent bytes that may be frames of any kind
    bool m_has_mute_error = false;
    std::map<key, unsigned> m_asked;  // calls of theirs without an answer
    struct announced {
        key of;
        std::uint8_t direction;
        std::uint64_t left;
    };
    std::vector<announced> m_announced;                        // large values of theirs that are to come
    std::map<std::pair<bool, key>, std::uint64_t> m_promised;  // of ours: bytes
    std::vector<key> m_theirs;                                 // calls of ours that they have not answered
    std::list<calling> m_calls;
    std::list<scope> m_scopes;
};

inline void dispatch(bytes_view bytes) { dispatch_run(bytes.first(std::min<std::size_t>(bytes.size(), 4096))).run(); }

}  // namespace covey_fuzz
