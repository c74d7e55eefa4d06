// A stream of frames to a link that is up, cut at arbitrary places: what is handed on must not depend on the cuts.
#pragma once

#include <fuzz/targets/handshake.hpp>

namespace covey_fuzz {

class frame_run {
public:
    explicit frame_run(bytes_view bytes) : m_in(bytes) {}

    void run() {
        const auto events = std::make_shared<keeper>();
        const std::shared_ptr<connection> c = m_env.make_connection();
        net::link_setup setup;
        setup.self = hello_of(1);
        setup.config.body_bytes_max = body_max;
        setup.config.message_bytes_max = message_max;
        setup.config.read_bytes = std::size_t{64} << m_in.byte() % 6;
        const auto l = std::make_shared<net::link>(m_env, setup, std::make_unique<driven_socket>(c), events);
        l->start();
        byte_buffer greeting;
        append_hello(greeting, hello_of(2));
        m_env.feed(*c, greeting);
        require(l->is_up(), "a right hello is refused");
        c->written.clear();

        byte_buffer stream;
        while (!m_in.empty() && stream.size() < 65536) append_some(stream);
        expect(stream);

        const std::size_t before = c->bytes_fed;
        choices cuts(stream.view());  // the stream's own bytes say where it is cut
        const std::uint8_t piece = cuts.byte();
        for (std::size_t at = 0; at < stream.size() && !c->over;) {
            const std::size_t n = std::min<std::size_t>(stream.size() - at, 1u + (cuts.byte() & piece));
            m_env.feed(*c, stream.view().subspan(at, n));
            at += n;
        }
        // What a length says is believed only as far as bytes have come.
        require(c->read_room <= std::max(setup.config.read_bytes, std::size_t{1} << 20), "a length alone made it allocate");
        require(events->frames.size() == m_expected.size(), "frames were lost or made up");
        for (std::size_t i = 0; i < m_expected.size(); ++i) {
            require(
                events->frames[i].header.kind == m_expected[i].header.kind && events->frames[i].header.slot == m_expected[i].header.slot,
                "a frame changed its header");
            require(same(events->frames[i].body, m_expected[i].body), "a frame changed its body");
        }
        require(c->over == m_ends, m_ends ? "a broken stream is read on" : "a right stream was refused");
        require(!m_ends || c->bytes_fed - before >= m_read, "the link ended before the fault");
        unsigned pongs = 0;
        read_frames(c->written, [&](const wire::frame_header& h, bytes_view) { pongs += h.kind == wire::frame_kind::pong; });
        require(pongs == m_pings, "each ping has one answer");
        m_env.wait(std::chrono::minutes(10));
        require(c->over && events->down && m_env.timers() == 0, "a silent link is kept");
    }

private:
    static constexpr std::uint32_t body_max = 4096;
    static constexpr std::uint32_t message_max = body_max + 4;

    struct frame {
        wire::frame_header header;
        byte_buffer body;
    };
    struct keeper : single_link {
        std::vector<frame> frames;
        void on_frame(net::link& l, const wire::frame_header& h, bytes_view body) override {
            single_link::on_frame(l, h, body);
            frame& f = frames.emplace_back();
            f.header = h;
            f.body.append(body);
        }
        /// Parts of odd slots are not wanted.
        net::part_room on_part(net::link&, const wire::frame_header& h) override {
            require(up && !down && h.size != 0, "a part of a link that is not up, or an empty one");
            if (h.slot % 2 != 0) return {};
            m_part = std::make_shared<std::vector<std::byte>>(h.size);
            return {*m_part, m_part};
        }
        void on_part_end(net::link&, const wire::frame_header& h) override {
            frame& f = frames.emplace_back();
            f.header = h;
            f.body.append(*m_part);
        }

    private:
        std::shared_ptr<std::vector<std::byte>> m_part;
    };

    void append_some(byte_buffer& stream) {
        const std::uint8_t what = m_in.byte();
        if (what >= 250) return stream.append(m_in.take(m_in.byte()));  // noise
        wire::frame_header h;
        h.kind = static_cast<wire::frame_kind>(what < 14 ? what : 3 + what % 10);
        h.slot = m_in.byte();
        h.flags = m_in.byte();
        if (what % 31 == 0) h.reserved = m_in.byte();
        if (h.flags % 8 == 7) h.further = wire::extended_size;
        if (h.flags == 254) h.further = m_in.byte();
        if (what % 29 != 0) return append_frame(stream, h, m_in.take(m_in.byte()));
        // Of any length, near the limit or over it.
        byte_buffer body;
        const std::size_t n = m_in.number<std::uint16_t>() % (body_max + 8);
        std::fill_n(body.prepare(n), n, std::byte{what});
        body.commit(n);
        append_frame(stream, h, body);
    }

    /// What the protocol says about the whole stream.
    void expect(bytes_view stream) {
        using kind = wire::frame_kind;
        while (stream.size() >= wire::frame_header::bytes) {
            const wire::frame_header h = wire::load_frame_header(stream.data());
            const bool is_extended = (h.further & wire::extended_size) != 0;
            const bool has_bad_size = is_extended ? !wire::carries_values(h.kind) || h.size > message_max : h.size > body_max;
            const bool has_unknown_flag = (h.further & (h.kind == kind::call ? 0x60 : 0x7f)) != 0;
            const bool is_broken = h.reserved != 0 || has_unknown_flag || h.kind < kind::hello || h.kind > kind::part || has_bad_size;
            m_read += wire::frame_header::bytes;
            if (is_broken || (h.kind == kind::part && h.size == 0)) return void(m_ends = true);
            if (stream.size() < wire::frame_header::bytes + h.size) return;
            m_read += h.size;
            if (h.kind == kind::hello || h.kind == kind::goodbye) return void(m_ends = true);
            if (h.kind == kind::ping) {
                ++m_pings;
            } else if (h.kind != kind::pong && (h.kind != kind::part || h.slot % 2 == 0)) {
                frame& f = m_expected.emplace_back();
                f.header = h;
                f.body.append(stream.subspan(wire::frame_header::bytes, h.size));
            }
            stream = stream.subspan(wire::frame_header::bytes + h.size);
        }
    }

    choices m_in;
    driven_environment m_env;
    std::vector<frame> m_expected;
    std::size_t m_read = 0;  // up to the fault
    unsigned m_pings = 0;
    bool m_ends = false;
};

inline void frame(bytes_view bytes) { frame_run(bytes.first(std::min<std::size_t>(bytes.size(), 4096))).run(); }

}  // namespace covey_fuzz
