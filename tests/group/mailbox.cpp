// Where parcels wait: the mailbox, and the rings in shared memory.
#include <covey/core/random.hpp>
#include <covey/group/detail/mailbox.hpp>
#include <covey/group/detail/shared_rings.hpp>

#include <task/stage.hpp>

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <deque>
#include <system_error>
#include <vector>

namespace covey_test_group_mailbox {

using namespace covey;
using namespace covey::detail::group_ops;
using covey_test::stage;

parcel parcel_for(const operation_key& key, std::uint32_t step, parcel_kind kind = parcel_kind::data) {
    parcel result{{.kind = kind, .step = step}};
    result.header.address(key);
    return result;
}

task<void> sleep_on(mailbox::reader* reader, bool wants_room = false) {
    reader->begin_sleep(wants_room, {});
    co_await reader->wait();
    reader->end_sleep();
}

TEST_CASE("parcels wait for the operation with their key, and wake only that", "[group][mailbox]") {
    using role = operation_key::role;
    const std::vector<operation_key> keys{
        {0}, {1}, {0, 0, 0, role::sender}, {0, 0, 0, role::receiver}, {0, 1, 0, role::sender}, {0, 0, 1, role::sender}};
    mailbox box;
    stage s;
    for (std::uint32_t i = 0; i < keys.size(); ++i) box.deliver(parcel_for(keys[i], i));
    for (std::uint32_t i = 0; i < keys.size(); ++i) {
        mailbox::reader reader(box, keys[i]);
        CHECK(reader.has_mail());
        const std::vector<parcel> early = reader.take();
        REQUIRE(early.size() == 1);
        CHECK(early[0].header.step == i);
        const auto sleeper = s.start(sleep_on(&reader));
        box.deliver(parcel_for({99}, 0));
        s.settle();
        CHECK(sleeper->waiting());
        box.deliver(parcel_for(keys[i], 7));
        s.settle();
        CHECK_FALSE(sleeper->waiting());
        CHECK(reader.take().size() == 1);
    }
    CHECK(box.sleepers() == 0);
}

TEST_CASE("a credit for an operation that has ended is dropped", "[group][mailbox]") {
    mailbox box;
    box.deliver(parcel_for({5}, 0, parcel_kind::credit));
    CHECK_FALSE(box.is_running({5}));
    const mailbox::reader reader(box, {5});
    CHECK(box.is_running({5}));
    CHECK_FALSE(reader.has_mail());
}

TEST_CASE("the doorbell wakes one sleeper and those that want room, and a failure wakes all", "[group][mailbox]") {
    mailbox box;
    stage s;
    mailbox::reader a(box, {0}), b(box, {1}), c(box, {2});
    const auto first = s.start(sleep_on(&a));
    const auto second = s.start(sleep_on(&b));
    const auto writer = s.start(sleep_on(&c, true));
    box.ring_doorbell();
    s.settle();
    CHECK_FALSE(first->waiting());
    CHECK(second->waiting());
    CHECK_FALSE(writer->waiting());
    box.wake_all();
    s.settle();
    CHECK_FALSE(second->waiting());
}

struct two_members {
    std::unique_ptr<shared_rings> first = shared_rings::create(2);
    std::unique_ptr<shared_rings> second = shared_rings::open(getpid(), first->address(), 2, 1);
};

TEST_CASE("a ring behaves as a queue, and says whom to wake", "[group][mailbox]") {
    const two_members ends;
    random_source random(1);
    std::deque<std::vector<std::byte>> expected;
    bool is_reader_asleep = false, is_writer_asleep = false;
    int times_full = 0;
    for (int i = 0; i < 5000; ++i) {
        if (random.chance(0.1)) {
            ends.second->announce_sleep();
            is_reader_asleep = true;
        }
        if (random.chance(i / 500 % 2 == 0 ? 0.7 : 0.3)) {
            std::vector<std::byte> payload(random.below(random.chance(0.5) ? 130 : ends.first->max_payload() + 1),
                                           static_cast<std::byte>(i));
            const parcel_header header{.bytes = static_cast<std::uint32_t>(payload.size()), .total = payload.size() + random.below(2)};
            const auto result = ends.first->write(1, header, payload, true);
            if (result == shared_rings::write_result::full) {
                REQUIRE(expected.size() > 4);
                is_writer_asleep = true;
                ++times_full;
                continue;
            }
            REQUIRE((result == shared_rings::write_result::must_wake) == std::exchange(is_reader_asleep, false));
            expected.push_back(std::move(payload));
            continue;
        }
        shared_rings::oldest head(*ends.second, 0);
        REQUIRE(static_cast<bool>(head) == !expected.empty());
        if (!head) continue;
        REQUIRE(std::vector(head.payload().begin(), head.payload().end()) == expected.front());
        expected.pop_front();
        if (head.pop()) is_writer_asleep = false;
        if (expected.size() < 4) REQUIRE_FALSE(is_writer_asleep);
    }
    CHECK(times_full > 0);
}

TEST_CASE("an old payload is never taken for a record", "[group][mailbox]") {
    const two_members ends;
    // In the first lap, each word is the stamp that its cache line gets in the second.
    std::vector<std::uint32_t> words(1008);
    for (std::uint64_t position = 0; position < 2 * ends.first->capacity(); position = ends.second->read_from(0)) {
        for (std::size_t i = 0; i < words.size(); ++i)
            words[i] = static_cast<std::uint32_t>((position + ends.first->capacity() + 64 + i / 16 * 64) / 32 + 1);
        const auto payload = std::as_bytes(std::span(words)).first(position < ends.first->capacity() ? 4 * words.size() : 0);
        ends.first->write(1, {.bytes = static_cast<std::uint32_t>(payload.size())}, payload, false);
        static_cast<void>(shared_rings::oldest(*ends.second, 0).pop());
        REQUIRE_FALSE(ends.second->has_parcel(0));
    }
}

TEST_CASE("a corrupt ring is refused, and never read beyond its end", "[group][mailbox]") {
    random_source random(1);
    int refused = 0;
    for (int round = 0; round < 200; ++round) {
        const two_members ends;
        const std::vector<std::byte> payload(100);
        for (int i = 0; i < 3; ++i) ends.first->write(1, {.bytes = 100}, payload, false);
        // The flags, the positions and the first records all lie in the first 1,400 bytes.
        for (int i = 0; i < 60; ++i) {
            const auto garbage = static_cast<std::uint8_t>(random.chance(0.3) ? random.below(4) : random.next());
            REQUIRE(pwrite(static_cast<int>(ends.first->address().descriptor), &garbage, 1, static_cast<off_t>(random.below(1400))) == 1);
        }
        try {
            for (int i = 0; i < 10; ++i) {
                shared_rings::oldest head(*ends.second, 0);
                if (!head) break;
                REQUIRE(std::vector(head.payload().begin(), head.payload().end()).size() < 8 * ends.first->max_payload());
                static_cast<void>(head.pop());
            }
        } catch (const error& e) {
            CHECK(e.code() == errc::bad_message);
            ++refused;
        }
    }
    CHECK(refused > 20);
}

TEST_CASE("a segment is private to its user, and nothing else is mapped in its place", "[group][mailbox]") {
    const auto rings = shared_rings::create(3);
    const segment_address address = rings->address();
    struct stat about{};
    REQUIRE(fstat(static_cast<int>(address.descriptor), &about) == 0);
    CHECK((about.st_mode & 0777) == 0600);
    CHECK(about.st_nlink == 0);
    CHECK_THROWS_AS(shared_rings::open(getpid(), {address.descriptor, address.inode + 1}, 3, 1), std::system_error);
    CHECK_THROWS_AS(shared_rings::open(getpid(), address, 4, 1), std::system_error);
    CHECK_THROWS_AS(shared_rings::open(getpid(), {STDERR_FILENO, address.inode}, 3, 1), std::system_error);
    rings->close_file();
    CHECK_THROWS_AS(shared_rings::open(getpid(), address, 3, 1), std::system_error);
}

}  // namespace covey_test_group_mailbox
