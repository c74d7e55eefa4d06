// The inbox against a serial model of matching, its budget, and the overlap of buffers against a comparison of their bytes.
#include <covey/core/random.hpp>
#include <covey/group/detail/inbox.hpp>

#include <support/seeds.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <array>
#include <deque>
#include <list>
#include <memory>
#include <numeric>
#include <vector>

namespace covey_test_group_inbox {

using namespace covey;
using namespace covey::detail;
using namespace covey::detail::group_ops;
using stage = inbox::stage;

constexpr std::size_t length = 3;  // of every message, whose words are id, id + 1 and id + 2
using words = std::array<std::uint32_t, length>;
constexpr operation of_words = operation_on<std::uint32_t>(collective::message, length);

struct posted {
    posted(std::uint32_t sender, std::uint16_t own_tag)
        : from(sender), tag(own_tag), receive(of_words, {reinterpret_cast<std::byte*>(data.data()), sizeof data}, sender, own_tag) {}

    std::uint32_t from;
    std::uint16_t tag;
    words data{};
    inbox::receive receive;
};

struct fixture {
    explicit fixture(std::uint64_t budget = UINT64_MAX) : all(box, *buffers, budget) {}

    /// Returns the parcels of a message, one for each word.
    std::vector<parcel> parcels_of(std::uint32_t from, std::uint16_t tag, std::uint32_t id) {
        std::vector<parcel> made;
        for (std::uint32_t i = 0; i < length; ++i) {
            const std::array word{id + i};
            const parcel_header header{
                .number = numbers[from]++, .tag = tag, .of = of_words, .bytes = 4, .offset = 4ULL * i, .total = sizeof(words)};
            made.push_back({header, from, buffers->copy(std::as_bytes(std::span(word)))});
        }
        return made;
    }
    void add(const parcel& p) { all.add(p.from, p.header, {p.payload.data(), p.header.bytes}); }
    void arrive(std::uint32_t from, std::uint32_t id) {
        for (const parcel& each : parcels_of(from, 0, id)) add(each);
    }
    posted& post(std::uint32_t from, std::uint16_t tag = 0) {
        all.post(receives.emplace_back(from, tag).receive);
        return receives.back();
    }
    static std::uint32_t id_in(posted& p) {
        REQUIRE(p.receive.now() == stage::arrived);
        p.receive.finish();
        REQUIRE(p.data == words{p.data[0], p.data[0] + 1, p.data[0] + 2});
        return p.data[0];
    }

    mailbox box;
    std::shared_ptr<buffer_pool> buffers = std::make_shared<buffer_pool>();
    inbox all;
    std::array<std::uint64_t, 3> numbers{};
    std::list<posted> receives;
};

TEST_CASE("a cancelled receive passes its message to the next one", "[group][receive]") {
    fixture f;
    posted &first = f.post(1), &second = f.post(inbox::any_rank), &third = f.post(1);
    f.all.await(first.receive, true);
    f.all.await(second.receive, false);
    for (const std::uint32_t id : {10U, 20U, 30U}) f.arrive(1, id);
    CHECK(first.receive.now() == stage::ready);
    CHECK(second.receive.now() == stage::waiting);

    CHECK(f.all.cancel(first.receive));
    CHECK(first.data == words{});
    CHECK(fixture::id_in(second) == 10);
    CHECK_FALSE(f.all.cancel(second.receive));
    posted& fourth = f.post(inbox::any_rank);
    for (posted* each : {&fourth, &third}) f.all.await(each->receive, false);
    CHECK(fixture::id_in(third) == 20);
    CHECK(fixture::id_in(fourth) == 30);
    CHECK_FALSE(f.all.unreceived());
}

TEST_CASE("receives from any rank serve the senders in the order of arrival", "[group][receive]") {
    fixture f;
    const std::array<std::uint32_t, 4> senders{2, 0, 2, 1};
    for (std::uint32_t i = 0; i < senders.size(); ++i) f.arrive(senders[i], 10 * i);
    for (std::uint32_t i = 0; i < senders.size(); ++i) {
        posted& next = f.post(inbox::any_rank);
        f.all.await(next.receive, false);
        CHECK(fixture::id_in(next) == 10 * i);
        CHECK(next.receive.sender() == senders[i]);
    }
}

/// Parcels come in any order, and racing receives are cancelled at random. The k-th other receive of a sender and tag must still get the
/// k-th message.
void check_random_matching(std::uint64_t seed) {
    random_source random(seed);
    fixture f;
    std::vector<parcel> in_flight;
    std::array<std::vector<std::uint32_t>, 6> sent;
    std::array<std::vector<posted*>, 6> takers;
    std::vector<posted*> racing;
    const auto deliver = [&] {
        const auto at = in_flight.begin() + static_cast<std::ptrdiff_t>(random.below(std::min<std::size_t>(in_flight.size(), 5)));
        f.add(*at);
        in_flight.erase(at);
    };
    const auto post = [&](std::size_t line, bool is_racing) {
        posted& p = f.post(static_cast<std::uint32_t>(line / 2), static_cast<std::uint16_t>(line % 2));
        f.all.await(p.receive, is_racing);
        (is_racing ? racing : takers[line]).push_back(&p);
    };
    const auto cancel = [&] {
        const auto at = racing.begin() + static_cast<std::ptrdiff_t>(random.below(racing.size()));
        REQUIRE(f.all.cancel((*at)->receive));
        REQUIRE((*at)->data == words{});
        racing.erase(at);
    };
    for (std::uint32_t i = 1; i < 400; ++i) {
        const std::size_t line = random.below(6), what = random.below(9);
        if (what == 0) {
            sent[line].push_back(10 * i);
            for (parcel& each : f.parcels_of(static_cast<std::uint32_t>(line / 2), static_cast<std::uint16_t>(line % 2), 10 * i))
                in_flight.push_back(std::move(each));
        } else if (what <= 2) {
            post(line, what == 2);
        } else if (what == 3 && !racing.empty()) {
            cancel();
        } else if (!in_flight.empty()) {
            deliver();
        }
    }
    while (!in_flight.empty()) deliver();
    while (!racing.empty()) cancel();
    for (std::size_t line = 0; line < sent.size(); ++line) {
        while (takers[line].size() < sent[line].size()) post(line, false);
        for (std::size_t i = 0; i < sent[line].size(); ++i) REQUIRE(fixture::id_in(*takers[line][i]) == sent[line][i]);
        for (std::size_t i = sent[line].size(); i < takers[line].size(); ++i) REQUIRE(f.all.cancel(takers[line][i]->receive));
    }
    CHECK(f.all.buffered() == 0);
    for (std::uint32_t rank = 0; rank < 3; ++rank) CHECK(f.all.granted(rank) == f.numbers[rank] * inbox::cost_of(4));
}

TEST_CASE("receives get their messages in order, however parcels and cancellations interleave", "[group][receive]") {
    covey_test::run_seeds(50, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        check_random_matching(seed);
    });
}

TEST_CASE("beyond its budget, an inbox grants only what is taken", "[group][receive]") {
    constexpr std::uint64_t cost = length * inbox::cost_of(4);
    fixture f(2 * cost);
    for (const std::uint32_t id : {10U, 20U, 30U, 40U}) f.arrive(0, id);
    f.arrive(1, 50);
    CHECK(f.all.granted(0) == 2 * cost);
    CHECK(f.all.granted(1) == 0);
    f.all.await(f.post(2).receive, false);
    f.arrive(2, 60);
    CHECK(f.all.granted(2) == cost);
    f.all.await(f.post(0).receive, false);
    CHECK(f.all.granted(0) == 3 * cost);
    CHECK(f.all.granted(1) == 0);
    for (int i = 0; i < 2; ++i) f.all.await(f.post(0).receive, false);
    CHECK(f.all.granted(0) == 4 * cost);
    CHECK(f.all.granted(1) == cost);
}

TEST_CASE("a parcel that does not fit its message is refused", "[group][receive]") {
    const int fault = GENERATE(0, 1, 2, 3);
    fixture f;
    f.all.await(f.post(0).receive, false);
    std::vector<parcel> parcels = f.parcels_of(0, 0, 10);
    f.add(parcels[0]);
    parcel_header& h = parcels[1].header;
    if (fault == 0) h.offset = 1000;
    if (fault == 1) h.total = 1000;
    if (fault == 2) h.number = 0;
    const std::array<std::byte, 9> too_long{};
    CHECK_THROWS_AS(f.all.add(0, h, std::span(too_long).first(fault == 3 ? 9 : 4)), error);
    f.all.abandon(f.receives.back().receive);
}

TEST_CASE("buffers with gaps overlap exactly if they share a byte", "[group][receive]") {
    random_source random(1);
    std::array<std::byte, 128> memory{};
    const auto draw = [&] {
        const std::size_t size = random.below(4);
        return message_buffer{memory.data() + random.below(24), size, random.below(6), size + random.below(7)};
    };
    const auto marks_of = [&](const message_buffer& buffer) {
        memory.fill(std::byte{0});
        const std::vector<std::byte> ones(buffer.bytes(), std::byte{1});
        const std::size_t cut = random.below(ones.size() + 1);
        buffer.write(cut, std::span(ones).subspan(cut));
        buffer.write(0, std::span(ones).first(cut));
        REQUIRE(std::ranges::count(memory, std::byte{1}) == std::ssize(ones));
        return memory;
    };
    int wrong = 0;
    for (int i = 0; i < 5000; ++i) {
        const message_buffer a = draw(), b = draw();
        const auto of_a = marks_of(a), of_b = marks_of(b);
        bool is_shared = false;
        for (std::size_t at = 0; at < memory.size(); ++at) is_shared = is_shared || (of_a[at] & of_b[at]) != std::byte{0};
        wrong += a.overlaps(b) != is_shared ? 1 : 0;
    }
    CHECK(wrong == 0);
}

}  // namespace covey_test_group_inbox
