// The progress display: formatting, and output to files and terminals.
#include <covey/core/progress.hpp>

#include <catch2/catch.hpp>

#include <cstdlib>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

namespace covey_test_progress {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Matchers::EndsWith;
using Catch::Matchers::StartsWith;

TEST_CASE("a progress line has the count, rate and time left", "[core][progress]") {
    const progress_snapshot quarter{.label = "tiles", .done = 50, .total = 200, .elapsed = 10s};
    CHECK(format_progress(quarter) == "tiles: 25% 50/200, 5.0/s, 0:10 elapsed, 0:30 left");
    CHECK(format_progress(quarter, 72) == "tiles: [#####...............] 25% 50/200, 5.0/s, 0:10 elapsed, 0:30 left");
    CHECK(format_progress({.done = 2, .failed = 1, .total = 3, .elapsed = 2h}) ==
          "66% 2/3 (1 failed), 1.0/h, 2:00:00 elapsed, 1:00:00 left");
    CHECK(format_progress({.done = 1, .total = 2, .elapsed = 2s, .ended = true}) == "50% 1/2, 30.0/min, 0:02 elapsed, stopped");
    CHECK(format_progress({.done = 3'000'000, .elapsed = 2s}, 200) == "3000000 done, 1.5M/s, 0:02 elapsed");
}

TEST_CASE("a progress line handles extreme counts and times", "[core][progress]") {
    CHECK(format_progress({.total = 0}) == "100% 0/0, 0:00 elapsed");
    CHECK(format_progress({.total = 5, .elapsed = 61s}) == "0% 0/5, 1:01 elapsed");
    CHECK(format_progress({.done = 7, .total = 5, .elapsed = -1s}) == "100% 7/5, 0:00 elapsed");
    CHECK_THAT(format_progress({.done = UINT64_MAX - 1, .total = UINT64_MAX, .elapsed = 1ns}), StartsWith("99% "));
    CHECK_THAT(format_progress({.done = 1, .total = UINT64_MAX, .elapsed = duration::max()}), EndsWith(">999h elapsed, >999h left"));
}

TEST_CASE("a progress line never exceeds its width", "[core][progress]") {
    for (const std::string& label : {std::string(), std::string("short"), std::string(1000, 'x')}) {
        for (std::size_t columns = 1; columns < 300; ++columns) {
            REQUIRE(format_progress({.label = label, .done = 1, .total = 3, .elapsed = 1s}, columns).size() <= columns);
        }
    }
    CHECK(format_progress({.label = "\u65e5\u672c\u8a9e"}, 27) == "\u65e5\u672c: 0 done, 0:00 elapsed");
}

TEST_CASE("a progress label cannot control the terminal", "[core][progress]") {
    const auto shown = [](std::string_view label) {
        const std::string line = format_progress({.label = label});
        return line.substr(0, line.rfind(": "));
    };
    CHECK(shown("a\033[2J\r\n\t\x7f%s") == "a?[2J????%s");
    CHECK(shown(std::string_view("a\0b", 3)) == "a?b");
    CHECK(shown("\xc2\x9b") == "??");       // a C1 control
    CHECK(shown("\xc0\x9b") == "??");       // an overlong escape
    CHECK(shown("\xe2\x80\xa8") == "???");  // a line separator
    CHECK(shown("\xe2\x82") == "??");       // truncated
    CHECK(shown("\xc3\033") == "??");
    CHECK(shown("caf\u00e9 \U0001f426") == "caf\u00e9 \U0001f426");
}

/// A pipe, or a pseudo-terminal if it is given a width.
class device {
public:
    explicit device(unsigned short columns = 0) {
        int ends[2] = {-1, -1};
        if (columns == 0) {
            REQUIRE(::pipe(ends) == 0);
        } else {
            ends[0] = ::posix_openpt(O_RDWR | O_NOCTTY);
            REQUIRE(::unlockpt(ends[0]) == 0);
            ends[1] = ::open(::ptsname(ends[0]), O_WRONLY | O_NOCTTY);
            const ::winsize size{24, columns, 0, 0};
            REQUIRE(::ioctl(ends[1], TIOCSWINSZ, &size) == 0);
        }
        m_reader = ends[0];
        m_file = ::fdopen(ends[1], "w");
    }
    ~device() {
        std::fclose(m_file);
        ::close(m_reader);
    }
    device(const device&) = delete;
    device& operator=(const device&) = delete;

    std::FILE* file() const { return m_file; }
    bool has_output(int timeout_ms = 0) const {
        ::pollfd wanted{m_reader, POLLIN, 0};
        return ::poll(&wanted, 1, timeout_ms) == 1;
    }
    std::string read_through(std::string_view end) const {
        std::string text;
        char c = 0;
        while (!text.ends_with(end) && text.size() < 100'000 && has_output(30'000) && ::read(m_reader, &c, 1) == 1) text += c;
        return text;
    }

private:
    int m_reader = -1;
    std::FILE* m_file = nullptr;
};

TEST_CASE("a progress bar writes a plain line to a pipe when the count changes", "[core][progress]") {
    const device pipe;
    progress_bar bar({.label = "job", .interval = 1ms, .output = pipe.file()});
    bar.add(2);
    CHECK_THAT(pipe.read_through("\n"), StartsWith("job: 2 done, ") && EndsWith(" elapsed\n"));
    bar.set_total(4);
    bar.add_failed();
    CHECK_THAT(pipe.read_through("\n"), StartsWith("job: 75% 3/4 (1 failed), ") && EndsWith(" left\n"));
    bar.finish();
    CHECK_THAT(pipe.read_through("\n"), EndsWith(", stopped\n"));
    CHECK_FALSE(pipe.has_output());
}

TEST_CASE("a progress bar redraws one line on a terminal, one bar at a time", "[core][progress]") {
    const device terminal(40);
    const device other(40);
    progress_bar bar({.total = 4, .style = progress_style::terminal, .interval = 20ms, .output = terminal.file()});
    for (int i = 0; i < 2; ++i) CHECK_THAT(terminal.read_through("\033[K"), StartsWith("\r[...............] 0% 0/4, "));
    const progress_bar second({.label = "second", .style = progress_style::terminal, .interval = 20ms, .output = other.file()});
    CHECK_FALSE(other.has_output(60));
    bar.finish();
    CHECK_THAT(terminal.read_through("\n"), EndsWith("stopped\033[K\r\n"));
    CHECK_THAT(other.read_through("\033[K"), StartsWith("\rsecond: 0 done"));
}

TEST_CASE("many threads can count on and finish one progress bar", "[core][progress]") {
    const device pipe;
    progress_bar bar({.total = 40'000, .interval = 1h, .output = pipe.file()});
    const auto on_four_threads = [](auto work) {
        std::vector<std::thread> threads(4);
        for (std::thread& t : threads) t = std::thread(work);
        for (std::thread& t : threads) t.join();
    };
    on_four_threads([&bar] {
        for (int i = 0; i < 10'000; ++i) bar.add();
    });
    on_four_threads([&bar] { bar.finish(); });
    CHECK_THAT(pipe.read_through("\n"), StartsWith("100% 40000/40000, "));
    CHECK_FALSE(pipe.has_output());
    CHECK(bar.snapshot().ended);
}

TEST_CASE("a progress bar rejects an interval out of range", "[core][progress]") {
    CHECK_THROWS_AS(progress_bar({.interval = -1s}), std::invalid_argument);
    CHECK_THROWS_AS(progress_bar({.interval = duration::max()}), std::invalid_argument);
}

}  // namespace covey_test_progress
