// The shared helpers, against simple models.
#include <covey/core/random.hpp>
#include <covey/util/assert.hpp>
#include <covey/util/backoff.hpp>
#include <covey/util/files.hpp>
#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <catch2/catch.hpp>

#include <array>
#include <cinttypes>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <thread>

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/wait.h>

namespace covey_test_util {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;
using strings = std::vector<std::string>;
namespace fs = std::filesystem;

struct scratch {
    scratch() { REQUIRE(::mkdtemp(path.data()) != nullptr); }
    scratch(const scratch&) = delete;
    scratch& operator=(const scratch&) = delete;
    ~scratch() { fs::remove_all(path); }
    std::ptrdiff_t entries() const { return std::distance(fs::directory_iterator(path), {}); }

    std::string path = fs::temp_directory_path() / "covey-util-XXXXXX";
};

std::string contents_of(const std::string& path) {
    std::ostringstream text;
    text << std::ifstream(path).rdbuf();
    return text.str();
}

std::string random_text(random_source& random, std::size_t size) {
    std::string text(size, '\0');
    for (char& c : text) c = static_cast<char>(random.next());
    return text;
}

/// Encodes a number in that many bytes, whether or not that is valid UTF-8.
std::string encoded(char32_t code, unsigned length) {
    std::string text{static_cast<char>((length == 1 ? 0 : 0xff00U >> length) | code >> 6 * (length - 1))};
    for (unsigned i = length - 1; i-- > 0;) text += static_cast<char>(0x80 | (code >> 6 * i & 0x3f));
    return text;
}

TEST_CASE("reads and writes agree with a string", "[util][files]") {
    const scratch folder;
    const util::descriptor file(::open((folder.path + "/file").c_str(), O_RDWR | O_CREAT, 0600));
    random_source random(1);
    std::string model;
    for (int step = 0; step < 300; ++step) {
        const std::string text = random_text(random, random.below(200));
        const std::size_t written_at = random.below(model.size() + 1);
        REQUIRE(util::write_all(file.get(), as_bytes_view(text), static_cast<std::int64_t>(written_at)));
        model.replace(written_at, text.size(), text);

        std::vector<std::byte> buffer(random.below(400));
        const std::size_t read_at = random.below(model.size() + 1);
        const std::int64_t count = util::read_all(file.get(), buffer, static_cast<std::int64_t>(read_at));
        REQUIRE(count >= 0);
        REQUIRE(as_text(buffer).substr(0, static_cast<std::size_t>(count)) == model.substr(read_at, buffer.size()));
    }
    CHECK(util::sync_file(file.get()));
    CHECK(util::sync_path(folder.path));
    CHECK((!util::sync_path(folder.path + "/missing") && errno == ENOENT));
    CHECK((!util::write_all(-1, as_bytes_view("x")) && errno == EBADF));
    std::array<std::byte, 1> byte{};
    CHECK((util::read_all(-1, byte) == -1 && errno == EBADF));
}

TEST_CASE("read_all collects the pieces from a pipe until it ends", "[util][files]") {
    std::array<int, 2> ends{};
    REQUIRE(::pipe(ends.data()) == 0);
    const util::descriptor reader(ends[0]);
    random_source random(2);
    const std::string sent = random_text(random, 500'000);
    bool is_written = false;
    std::thread writer([&] { is_written = util::write_all(util::descriptor(ends[1]).get(), as_bytes_view(sent)); });
    std::vector<std::byte> buffer(sent.size() + 1);
    const std::int64_t count = util::read_all(reader.get(), buffer);
    writer.join();
    CHECK(is_written);
    CHECK(count == 500'000);
    CHECK(as_text(buffer).starts_with(sent));
    CHECK(util::sync_file(reader.get()));  // a pipe has nothing to synchronize
}

TEST_CASE("a replacement takes effect at its commit and leaves no other file", "[util][files]") {
    const scratch folder;
    const std::string path = folder.path + "/file";
    util::replacement(path, {.mode = 0600}).write("old").commit();
    CHECK(fs::status(path).permissions() == (fs::perms::owner_read | fs::perms::owner_write));
    util::replacement(path).write("abandoned");
    {
        util::replacement first(path), second(path);
        util::replacement moved = std::move(first.write("fir"));
        second.write("second");
        CHECK(contents_of(path) == "old");
        second.commit();
        CHECK(contents_of(path) == "second");
        moved.write("st").commit();
    }
    CHECK(contents_of(path) == "first");
    CHECK(folder.entries() == 1);

    CHECK_THROWS_WITH(util::replacement(folder.path + "/missing/file"), Contains("cannot create " + folder.path + "/missing/file"));
    fs::create_directory(folder.path + "/folder");
    CHECK_THROWS_AS(util::replacement(folder.path + "/folder").commit(), std::system_error);
    CHECK(folder.entries() == 2);
}

TEST_CASE("a replacement cannot be committed after a failed write", "[util][files]") {
    const scratch folder;
    const std::string path = folder.path + "/file";
    util::replacement(path).write("old").commit();
    util::replacement next(path);
    rlimit before{};
    ::getrlimit(RLIMIT_FSIZE, &before);
    const rlimit small{10, before.rlim_max};
    const auto handler = std::signal(SIGXFSZ, SIG_IGN);
    ::setrlimit(RLIMIT_FSIZE, &small);
    std::error_code failure;
    try {
        next.write(std::string(20, 'x'));
    } catch (const std::system_error& e) {
        failure = e.code();
    }
    ::setrlimit(RLIMIT_FSIZE, &before);
    std::signal(SIGXFSZ, handler);
    CHECK(failure == std::errc::file_too_large);
    CHECK_THROWS_AS(next.commit(), std::system_error);
    CHECK(contents_of(path) == "old");
}

TEST_CASE("a killed writer leaves its last commit or the next one", "[util][files]") {
    constexpr std::size_t piece = 4096, pieces = 32;
    const scratch folder;
    const std::string path = folder.path + "/file";
    random_source random(3);
    for (int round = 0; round < 25; ++round) {
        std::array<int, 2> ends{};
        REQUIRE(::pipe(ends.data()) == 0);
        const util::descriptor reader(ends[0]);
        const pid_t child = ::fork();
        REQUIRE(child >= 0);
        if (child == 0) {
            try {
                for (char version = 1; version < 120; ++version) {
                    util::replacement next(path, {.single_writer = true});
                    for (std::size_t i = 0; i < pieces; ++i) next.write(std::string(piece, version));
                    next.commit();
                    if (::write(ends[1], &version, 1) != 1) break;
                }
            } catch (const std::exception&) {
                ::_exit(1);
            }
            ::_exit(0);
        }
        ::close(ends[1]);
        std::array<std::byte, 128> reports{};
        const std::int64_t first = util::read_all(reader.get(), std::span(reports).first(1));
        std::this_thread::sleep_for(std::chrono::microseconds(random.below(3000)));
        ::kill(child, SIGKILL);
        int status = 0;
        REQUIRE(::waitpid(child, &status, 0) == child);
        REQUIRE((WIFSIGNALED(status) || WEXITSTATUS(status) == 0));
        REQUIRE(first == 1);
        const std::int64_t committed = first + util::read_all(reader.get(), reports);
        const std::string found = contents_of(path);
        REQUIRE(found.size() == piece * pieces);
        CHECK((found[0] == committed || found[0] == committed + 1));
        CHECK(found.find_first_not_of(found[0]) == found.npos);
        CHECK(folder.entries() <= 2);
    }
}

TEST_CASE("every code point decodes in its shortest encoding only", "[util][text]") {
    const std::set<char32_t> layout{0x2028, 0x2029, 0x202a, 0x202b, 0x202c, 0x202d, 0x202e, 0x2066, 0x2067, 0x2068, 0x2069};
    std::size_t wrong = 0;
    for (char32_t code = 0; code < 0x120000; code += code < 0x11000 || code > 0x10ff00 ? 1 : 61) {
        const unsigned shortest = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
        const bool is_valid = code <= 0x10ffff && (code < 0xd800 || code > 0xdfff);
        const bool is_shown = is_valid && code >= ' ' && (code < 0x7f || code > 0x9f) && !layout.contains(code);
        const std::string text = encoded(code, shortest);
        char32_t decoded = 0;
        wrong += util::decode_utf8(text + "x", decoded) != (is_valid ? shortest : 0) || (is_valid && decoded != code);
        wrong += util::printable(text) != (is_shown ? text : std::string(shortest, '?'));
        wrong += util::decode_utf8(text.substr(0, shortest - 1), decoded) != 0;
        wrong += shortest < 4 && util::decode_utf8(encoded(code, shortest + 1), decoded) != 0;
    }
    CHECK(wrong == 0);
}

TEST_CASE("printable text keeps whole characters within its limit", "[util][text]") {
    const std::vector<std::pair<std::string, strings>> parts{{"a", {"a"}},    {"é", {"é"}},    {"\U0001f426", {"\U0001f426"}},
                                                             {"\x1b", {"?"}}, {"\xff", {"?"}}, {"\xe2\x82", {"?", "?"}}};
    random_source random(4);
    for (int round = 0; round < 500; ++round) {
        const std::size_t limit = random.below(30);
        std::string text, whole, cut;
        for (std::uint64_t count = random.below(12); count != 0; --count) {
            const auto& [raw, shown] = parts[random.below(parts.size())];
            text += raw;
            for (const std::string& each : shown) {
                if (whole.append(each).size() <= limit) cut = whole;
            }
        }
        REQUIRE(util::printable(text) == whole);
        REQUIRE(util::printable(text, limit) == cut);
    }
}

TEST_CASE("columns are aligned by characters", "[util][text]") {
    CHECK(util::align_columns({}).empty());
    CHECK(util::align_columns({{"name", "state", "why"}, {"café\n", "up"}, {}, {"", "\xc2\x9b", "x"}}) ==
          strings{"name   state  why", "café?  up", "", "       ??     x"});
}

TEST_CASE("hex and percent encoding agree with printf", "[util][hex]") {
    random_source random(5);
    std::array<char, 24> text{};
    for (int round = 0; round < 200; ++round) {
        const std::uint64_t number = random.next() >> random.below(64);
        std::snprintf(text.data(), text.size(), "%020" PRIx64, number);
        const std::size_t digits = random.below(21);
        REQUIRE(util::to_hex(number, digits) == text.data() + 20 - digits);
        REQUIRE(util::from_hex(text.data()) == number);
    }
    for (unsigned byte = 0; byte < 256; ++byte) {
        const std::string one(1, static_cast<char>(byte));
        std::snprintf(text.data(), text.size(), "%02x41", byte);
        REQUIRE(util::to_hex(one + "A") == text.data());
        std::snprintf(text.data(), text.size(), "%%%02X", byte);
        REQUIRE(util::percent_encoded(one, "/") == (std::isalnum(static_cast<int>(byte)) != 0 || byte == '/' ? one : text.data()));
        REQUIRE(util::percent_decoded(std::string("a+") + text.data() + "z", ' ') == "a " + one + "z");
        REQUIRE(util::has_control("a" + one) == (std::iscntrl(static_cast<int>(byte)) != 0));
    }
    CHECK(util::percent_encoded("a-._~ /") == "a-._~%20%2F");
    CHECK(util::from_hex("aB") == 0xab);
    for (const char* bad : {"", "-1", "+1", " 1", "0x1", "1g", "10000000000000000"}) CHECK(!util::from_hex(bad));
    for (const char* bad : {"%", "a%1", "%1g", "%-1", "%%41"}) CHECK(!util::percent_decoded(bad));
}

TEST_CASE("backoff doubles up to its bound without overflow", "[util][backoff]") {
    random_source random(6);
    for (int round = 0; round < 300; ++round) {
        const auto any = [&] { return duration(1 + (random.next() >> (2 + random.below(62)))); };
        const util::backoff pauses{any(), round % 10 == 0 ? duration::max() : any()};
        duration previous{};
        for (int retry = 0; retry < 65; ++retry) {
            const covey::detail::uint128 doubled = static_cast<covey::detail::uint128>(pauses.min.count()) << retry;
            const duration expected = doubled < static_cast<std::uint64_t>(pauses.max.count()) ? duration(doubled) : pauses.max;
            previous = pauses.after(previous);
            const duration jittered = pauses.at(static_cast<unsigned>(retry), random.next());
            if (pauses.at(static_cast<unsigned>(retry)) != expected || previous != expected || jittered < expected / 2 ||
                jittered > expected)
                FAIL("round " << round << ", retry " << retry);
        }
        REQUIRE(pauses.at(UINT64_MAX) == pauses.max);
    }
    CHECK(util::backoff{0s, 1s}.at(UINT64_MAX, 7) == 0s);
    CHECK(util::backoff{10ns, 1s}.at(1, 0) == 10ns);
    CHECK(util::backoff{10ns, 1s}.at(1, 9) == 19ns);
}

TEST_CASE("a failed assertion names its condition and aborts", "[util][assert]") {
    int evaluations = 0;
    COVEY_ASSERT(++evaluations == 1);
    CHECK(evaluations == 1);
    std::array<int, 2> ends{};
    REQUIRE(::pipe(ends.data()) == 0);
    const util::descriptor reader(ends[0]);
    const pid_t child = ::fork();
    REQUIRE(child >= 0);
    if (child == 0) {
        const rlimit no_core{0, 0};
        ::setrlimit(RLIMIT_CORE, &no_core);
        std::signal(SIGABRT, SIG_DFL);
        ::dup2(ends[1], STDERR_FILENO);
        COVEY_ASSERT(evaluations % 2 == 0);
        ::_exit(0);
    }
    ::close(ends[1]);
    std::array<std::byte, 1000> printed{};
    CHECK(util::read_all(reader.get(), printed) > 0);
    int status = 0;
    REQUIRE(::waitpid(child, &status, 0) == child);
    CHECK((WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT));
    CHECK_THAT(std::string(as_text(printed)), Contains("util.cpp:") && Contains("expected evaluations % 2 == 0"));
}

}  // namespace covey_test_util
