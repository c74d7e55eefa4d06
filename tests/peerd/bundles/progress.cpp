// Lines that are shown before they end.
#include <peerd/launch/output.hpp>
#include <peerd/launch/process.hpp>

#include <catch2/catch.hpp>

#include <random>

#include <unistd.h>

namespace covey_test_progress {

struct screen {
    /// Ends an open line.
    std::string take() {
        to.append({});
        to.flush(0);
        std::string text(1 << 16, '\0');
        text.resize(static_cast<std::size_t>(read(ends.read.get(), text.data(), text.size())));
        return text;
    }

    peerd::pipe_ends ends = peerd::make_pipe();
    peerd::sink to{ends.write.get()};
    peerd::line_prefixer main{"", to}, one{"[1] ", to}, two{"[2] ", to};
};

TEST_CASE_METHOD(screen, "a progress bar is shown at once, and continues below a line that interrupts it") {
    two.feed("plain ");
    one.feed("\r1%\r2");
    two.feed("line\r");
    two.feed("\n\rwaits its turn");
    one.feed("%\r3%");
    two.feed(" again");
    main.feed("\r9%");
    CHECK(take() == "[1] \r1%\r2\n[2] plain line\r\n[2] \rwaits its turn again\n\r9%\n");
}

TEST_CASE("the output of one process does not depend on how it is cut") {
    for (unsigned seed = 0; seed < 300; ++seed) {
        std::mt19937 random(seed);
        screen output;
        if (seed % 2 == 0) output.main.show_unfinished_lines();
        std::string text;
        for (int i = 0; i < 100; ++i) text += std::string_view("ab\r\b\n").at(random() % 5);
        text += '\n';
        for (std::size_t at = 0, length = 0; at < text.size(); at += length) output.main.feed(text.substr(at, length = 1 + random() % 9));
        REQUIRE(output.take() == text);
    }
}

}  // namespace covey_test_progress
