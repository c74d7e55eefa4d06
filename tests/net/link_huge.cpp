// Frames above the body limit, and those that are encoded without the link's mutex.
#include "link_pair.hpp"

namespace covey_test_net_link_huge {

using namespace covey;
using namespace covey::net::test;
using namespace std::chrono_literals;

constexpr std::size_t mib = std::size_t{1} << 20;

void set_limits(pair_of_links& p, std::uint64_t message_bytes_max) {
    p.b_setup.self.body_bytes_max = p.b_setup.config.body_bytes_max = mib;
    p.b_setup.self.message_bytes_max = p.b_setup.config.message_bytes_max = message_bytes_max;
}

std::string huge_body() {
    std::string body = pattern(4357);
    while (body.size() < 17 * mib) body += body;
    return body;
}

TEST_CASE("a huge frame keeps its place and its link, however slowly it is sent", "[net][link]") {
    pair_of_links p;
    if (GENERATE(false, true)) p.encrypt();
    set_limits(p, 64 * mib);
    p.a_setup.config.send_max = 9 * mib;
    p.come_up();
    p.env.latency = 200ms;
    const time_point start = p.env.now();
    const std::string body = huge_body();
    const bytes_view bytes = as_bytes_view(body);
    p.a->send(header(frame_kind::call, 0), bytes.first(2 * mib));
    p.a->send(header(frame_kind::item, 2), [&](byte_buffer& out) {
        out.append(bytes);
        CHECK(p.a->congested());
        p.a->send(header(frame_kind::cancel, 1), bytes.first(1));  // as another thread could
    });
    CHECK_FALSE(p.a->overloaded());
    p.a->send(header(frame_kind::mesh, 3), bytes.first(3));
    REQUIRE(p.env.run_until([&] { return p.b_events->frames.size() == 4; }, 10min));
    CHECK(p.env.now() - start > p.a_setup.config.silence_max);
    const std::size_t sizes[] = {2 * mib, 1, body.size(), 3};
    for (std::uint32_t i = 0; i < 4; ++i) {
        CHECK(p.b_events->frames[i].first.slot == i);
        CHECK(body.compare(0, sizes[i], p.b_events->frames[i].second) == 0);
    }
    CHECK(p.a->is_up());
    CHECK(p.a->statistics().bytes_waiting < mib);
}

TEST_CASE("a huge frame that fails leaves nothing behind", "[net][link]") {
    pair_of_links p;
    set_limits(p, 40 * mib);
    p.come_up();
    const auto fail_with = [&](std::size_t more) {
        p.a->send(header(frame_kind::call), [more](byte_buffer& out) {
            out.prepare(17 * mib);
            out.prepare(more);
            throw std::runtime_error("the encoder failed");
        });
    };
    CHECK_THROWS_WITH(fail_with(0), "the encoder failed");
    CHECK_THROWS_WITH(fail_with(mib * mib), Catch::Contains("message_bytes_max"));  // before it is allocated
    CHECK_THROWS_WITH(p.a->send(header(frame_kind::mesh), as_bytes_view(std::string(mib + 1, 'x'))), Catch::Contains("body_bytes_max"));
    CHECK(p.a->statistics().bytes_waiting == 0);
    p.a->send(header(frame_kind::call), as_bytes_view("next"));
    REQUIRE(p.env.run_until([&] { return !p.b_events->frames.empty(); }));
    CHECK(p.b_events->frames[0].second == "next");
}

TEST_CASE("an extended size needs a finished handshake, a value and the limit", "[net][link]") {
    constexpr std::uint64_t size = (std::uint64_t{1} << 32) + 5;
    frame_header h = header(frame_kind::call);
    h.further = wire::extended_size;
    h.reserved = 1;
    h.size = 5;
    CHECK(wire::body_size(h) == size);
    CHECK(wire::fault(h, mib, size) == nullptr);
    CHECK(wire::fault(h, mib, size - 1) == std::string("body over message_bytes_max"));
    CHECK(wire::fault(h, mib, 0) != nullptr);

    pair_of_links p;
    set_limits(p, size);
    CHECK_THAT(p.insult(frame(h, "12345")), Catch::Contains("not those of a covey peer"));
    h.kind = frame_kind::mesh;
    CHECK(wire::fault(h, mib, size) != nullptr);
}

}  // namespace covey_test_net_link_huge
