// The main function of every test program.
#define CATCH_CONFIG_RUNNER
#include <catch2/catch.hpp>

#include <support/skip.hpp>

#include <csignal>
#include <cstddef>
#include <cstdio>
#include <cstring>
#include <string>

#include <unistd.h>

namespace {

std::size_t g_cases_run = 0;

// A case that hangs is killed with its whole program, and nothing would say which one it was: so it says so itself after a while.
constexpr unsigned long_s = 90;
char g_case[512];

void say_it_is_long(int) {
    static constexpr char before[] = "\nstill running: ";
    static_cast<void>(!write(STDERR_FILENO, before, sizeof(before) - 1));
    static_cast<void>(!write(STDERR_FILENO, g_case, std::strlen(g_case)));
    static_cast<void>(!write(STDERR_FILENO, "\n", 1));
}

void begin_case(const std::string& name) {
    ++g_cases_run;
    alarm(0);
    g_case[name.copy(g_case, sizeof(g_case) - 1)] = '\0';
    alarm(long_s);
}

#if defined(CATCH_VERSION_MAJOR) && CATCH_VERSION_MAJOR >= 3
using listener = Catch::EventListenerBase;
const Catch::TestCaseInfo& info_of(const Catch::TestCaseHandle& test) { return test.getTestCaseInfo(); }
#else
using listener = Catch::TestEventListenerBase;
const Catch::TestCaseInfo& info_of(const Catch::TestCase& test) { return test; }
#endif
struct case_watcher : listener {
    using listener::listener;
    void testCaseStarting(const Catch::TestCaseInfo& of) override { begin_case(of.name); }
};
CATCH_REGISTER_LISTENER(case_watcher)

// Returns the Catch filter that selects the case with this name.
std::string filter_for(const std::string& name) {
    std::string filter;
    for (const char c : name) {
        if (std::strchr("\\,[]\"~", c) != nullptr || (filter.empty() && c == '-')) filter += '\\';
        filter += c;
    }
    return filter;
}

// Prints one CMake call per case, for register_cases.cmake.
void list_for_ctest(Catch::Session& session) {
    for (const auto& test : Catch::getAllTestCasesSorted(session.config())) {
        const Catch::TestCaseInfo& info = info_of(test);
        if (info.isHidden()) continue;
        std::printf("covey_register_case([==[%s]==] [==[%s]==] [==[%s]==] [==[%s]==])\n", info.name.c_str(), filter_for(info.name).c_str(),
                    info.tagsAsString().c_str(), info.lineInfo.file);
    }
}

constexpr int skip_exit_code = 77;  // as SKIP_RETURN_CODE in register_cases.cmake

}  // namespace

int main(int argc, char** argv) {
    struct sigaction on_alarm{};
    on_alarm.sa_handler = say_it_is_long;
    on_alarm.sa_flags = SA_RESTART;
    sigaction(SIGALRM, &on_alarm, nullptr);
    Catch::Session session;
    if (argc == 2 && std::strcmp(argv[1], "--list-for-ctest") == 0) {
        list_for_ctest(session);
        return 0;
    }
    // Catch returns the number of failures, which could equal skip_exit_code.
    if (session.run(argc, argv) != 0) return 1;
    const bool all_skipped = g_cases_run != 0 && static_cast<std::size_t>(covey_test::skipped()) == g_cases_run;
    return all_skipped ? skip_exit_code : 0;
}
