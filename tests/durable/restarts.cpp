// What a restart must not change: failures that were caught, the directory, and what a class serializes.
#include <covey/durable.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <filesystem>

// The names of these functions and types are part of the frozen sample.
namespace covey_test_durable::restarts {

namespace durable = covey::durable;
namespace fs = std::filesystem;
using namespace std::chrono_literals;
using Catch::Contains;
using covey::fn;
using covey::task;

std::atomic<int> failures_left{0}, charges{0}, invoices{0};

int charge(int amount) {
    if (failures_left-- > 0) throw std::runtime_error("declined");
    ++charges;
    return amount;
}
int invoice(int amount) {
    ++invoices;
    return -amount;
}

/// Tries the card up to `attempts` times, and then sends an invoice.
task<int> pay(durable::workflow w, int attempts, bool is_map) {
    const std::vector<int> amounts(1, 5);
    for (int attempt = 0; attempt < attempts; ++attempt) {
        if (attempt != 0) co_await w.sleep("pause " + std::to_string(attempt), 0s);
        try {
            if (!is_map) co_return co_await w.step("card", fn<charge>, 5);
            const std::vector<int> charged = co_await w.map("card", amounts, fn<charge>);
            co_return charged.at(0);
        } catch (const durable::step_failed&) {}
    }
    co_return co_await w.step("invoice", fn<invoice>, 5);
}

struct fixture {
    fixture() { failures_left = charges = invoices = 0; }
    template <class T>
    T run(task<T> work) {
        return peers[0].run(std::move(work));
    }
    durable::workflow open(bool retries = false) {
        return run(durable::workflow::open({.location = location, .retry_failed_steps = retries}));
    }

    covey_test::temporary_directory folder;
    std::string location = folder.file("store");
    covey_test_call::group peers{1};
};

TEST_CASE_METHOD(fixture, "a restart takes the path of the run that has caught a step's failures") {
    const bool is_map = GENERATE(false, true);
    const int failures = GENERATE(1, 2, 3);
    failures_left = failures;
    const int first = run(pay(open(), 3, is_map));
    CHECK(first == (failures == 3 ? -5 : 5));
    for (int restart = 0; restart < 2; ++restart) CHECK(run(pay(open(), 3, is_map)) == first);
    CHECK(charges + invoices == 1);
    CHECK(run(pay(open(true), 3, is_map)) == 5);
    CHECK(run(pay(open(), 3, is_map)) == 5);
    CHECK(charges == 1);
}

TEST_CASE_METHOD(fixture, "a failure that no later step has followed is retried by a restart") {
    failures_left = 1;
    CHECK_THROWS_WITH(run(open().step("card", fn<charge>, 5)), Contains("declined"));
    CHECK(run(open().step("card", fn<charge>, 5)) == 5);
}

/// A class whose `serialize` differs between two builds.
template <int Build>
class account {
public:
    template <class Archive>
    void serialize(Archive& archive) {
        if constexpr (Build == 0) archive(m_balance, m_limit, m_rate);
        if constexpr (Build == 1) archive(m_limit, m_balance, m_rate);
        if constexpr (Build == 2) archive(m_balance, m_rate, m_limit);
    }
    int& balance() noexcept { return m_balance; }

private:
    int m_balance = 0, m_limit = 0;
    float m_rate = 0;
};

struct point {
    int x = 0, y = 0;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(y, cereal::make_nvp("across", x));
    }
};

template <int Build>
task<int> open_as_first_build(std::string location) {
    std::string names(covey::storage::field_names<account<Build>>());
    const std::string own = typeid(account<Build>).name(), first = typeid(account<0>).name();
    for (std::size_t at = 0; (at = names.find(own, at)) != std::string::npos; ++at) names.replace(at, own.size(), first);
    const durable::detail::journal_request request({.location = location}, "states/account");
    durable::detail::cell cell(request, covey::wire::type_schema<account<0>>(), names);
    const std::optional<std::string> stored = co_await cell.open();
    co_return durable::detail::decode<account<Build>>(stored.value()).balance();
}

void write_sample(fixture& f) {
    failures_left = 1;
    CHECK(f.run(pay(f.open(), 1, false)) == -5);
    auto state = f.run(durable::state<account<0>>::open("account", {.location = f.location}));
    state->balance() = 7;
    f.run(state.commit());
}

TEST_CASE_METHOD(fixture, "write a sample with a caught failure to COVEY_DURABLE_SAMPLE", "[.]") {
    const char* const to = std::getenv("COVEY_DURABLE_SAMPLE");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(to != nullptr);
    location = to;
    write_sample(*this);
}

TEST_CASE_METHOD(fixture, "a caught failure and the order within a serialize function are stored, as in the frozen sample") {
    const char* const tests = std::getenv("COVEY_TEST_DURABLE_DIR");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(tests != nullptr);
    if (GENERATE(false, true)) {
        fs::copy(fs::path(tests) / "samples/failures", location, fs::copy_options::recursive);
    } else {
        write_sample(*this);
    }
    CHECK(run(pay(open(), 1, false)) == -5);
    CHECK(run(open_as_first_build<0>(location)) == 7);
    CHECK_THROWS_WITH(run(open_as_first_build<1>(location)), Contains("in another order"));
    CHECK_THROWS_WITH(run(open_as_first_build<2>(location)), Contains("another type at position 1"));
    CHECK_THAT(std::string(covey::storage::field_names<std::vector<point>>()), Contains(" y 0\n") && Contains(" across 1\n"));
    CHECK(covey::storage::declared_names<point>().empty());
}

TEST_CASE("state, workflows, collections and volumes refuse a directory that another peer does not share", "[waits]") {
    const covey_test::temporary_directory folder;
    const std::string own = folder.file("own"), other = folder.file("other"), shared = folder.file("shared");
    const std::string address = "127.0.0.1:" + std::to_string(covey_test::free_port()), program = covey_test::program("durable_opener");
    fs::create_directory(own);
    fs::create_directory(other);
    const auto start_in = [&](const std::string& directory, std::vector<std::string> arguments) {
        arguments.insert(arguments.begin(), {"/usr/bin/env", "-C", directory, program, "--covey-threads", "1"});
        return covey_test::process(arguments);
    };
    covey_test::process main = start_in(own, {"--covey-bind", address, "relative", shared});
    const covey_test::process worker = start_in(other, {"--covey-serve", "--covey-join", address});
    CHECK(main.wait(covey_test::limit(60s)) == 0);
    INFO(main.err());
    CHECK(main.out() == "refused refused refused refused refused opened opened\nopened opened opened opened opened opened opened\n");
    CHECK_THAT(main.err(), Contains("has its own " + fs::canonical(other).string() + "/relative"));
    for (const auto& each : fs::recursive_directory_iterator(folder.path())) CHECK_THAT(each.path().string(), !Contains("/probe-"));
}

}  // namespace covey_test_durable::restarts
