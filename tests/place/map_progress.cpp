// The progress bar of map and its relatives.
#include <call/support.hpp>

#include <covey/covey.hpp>

#include <catch2/catch.hpp>

#include <cstdio>
#include <forward_list>
#include <stdexcept>
#include <string>
#include <vector>

#include <unistd.h>

namespace covey_test_map_progress {

int reject_negative(int n) {
    if (n < 0) throw std::domain_error("negative");
    return n;
}

}  // namespace covey_test_map_progress

template struct covey::expose<covey_test_map_progress::reject_negative>;

namespace covey_test_map_progress {

using namespace covey;
using Catch::Matchers::EndsWith;
using Catch::Matchers::StartsWith;

/// Runs `job` and returns the last progress line that it wrote to standard error. The job may fail with a remote error.
template <class T>
std::string summary_of(peer& self, task<T> job) {
    struct capture {
        std::FILE* file = std::tmpfile();
        int original = ::dup(STDERR_FILENO);
        ~capture() {
            ::dup2(original, STDERR_FILENO);
            ::close(original);
            if (file != nullptr) std::fclose(file);
        }
    } const errors;
    REQUIRE(errors.file != nullptr);
    ::dup2(::fileno(errors.file), STDERR_FILENO);
    try {
        self.run(std::move(job));
    } catch (const remote_error&) {}
    REQUIRE(std::fseek(errors.file, 0, SEEK_SET) == 0);
    std::string last;
    for (char line[256]; std::fgets(line, sizeof line, errors.file) != nullptr;) {
        if (std::string_view(line).starts_with("job: ")) last = line;
    }
    return last;
}

task<void> read_at_most(int count, stream<std::pair<std::size_t, int>> results) {
    for (int i = 0; i < count; ++i) {
        const auto next = co_await results.next();
        if (!next) break;
    }
}

TEST_CASE("map and its relatives show their progress", "[place][map][progress]") {
    covey_test_call::group peers(2);
    peer& self = peers[0];
    const map_options shown{.show_progress = true, .progress_label = "job"};
    const std::vector<int> ten(10, 1);
    const std::vector<int> one_bad{1, 1, -1, 1};
    const auto f = fn<reject_negative>;
    const auto add = [](int a, int b) { return a + b; };
    const auto complete = StartsWith("job: 100% 10/10, ");

    CHECK(summary_of(self, map(ten, f, {.progress_label = "job"})).empty());
    CHECK_THAT(summary_of(self, map(ten, f, shown)), complete);
    CHECK_THAT(summary_of(self, for_each(ten, f, shown)), complete);
    CHECK_THAT(summary_of(self, map_reduce(ten, f, 0, add, shown)), complete);
    CHECK_THAT(summary_of(self, read_at_most(11, map_as_completed(ten, f, shown))), complete);
    CHECK_THAT(summary_of(self, covey::reduce(ten, 0, add, shown, 3)), StartsWith("job: 100% 4/4, "));
    CHECK_THAT(summary_of(self, try_map(one_bad, f, shown)), StartsWith("job: 100% 4/4 (1 failed), "));
    CHECK_THAT(summary_of(self, map(std::vector<int>(), f, shown)), StartsWith("job: 100% 0/0, "));
    CHECK_THAT(summary_of(self, for_each(std::forward_list<int>(10, 1), f, shown)), StartsWith("job: 10 done, "));
    CHECK_THAT(summary_of(self, map(one_bad, f, shown)), EndsWith(", stopped\n"));
    CHECK_THAT(summary_of(self, read_at_most(3, map_as_completed(ten, f, shown))), StartsWith("job: 30% 3/10, ") && EndsWith("stopped\n"));
}

}  // namespace covey_test_map_progress
