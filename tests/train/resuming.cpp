// A run resumes only what it began.
#include <train/support.hpp>

#include <filesystem>
#include <map>
#include <optional>
#include <tuple>
#include <variant>

// The names of these functions and types are part of the frozen sample.
namespace covey_test_train_resuming {

using namespace covey_test_train;
using Catch::Contains;
namespace fs = std::filesystem;

struct settings {
    double rate = 0.1;
    std::string data = "first";
    int epochs = 1;
};

task<std::uint64_t> fit(train::session& run, settings how, std::uint64_t seed) {
    const train::saved_checkpoint saved = co_await run.restore();
    train::checkpoint to(saved ? saved.step() + 1 : 1);
    to.put("settings", how);
    to.put("seed", seed);
    co_await run.save(std::move(to));
    co_return saved ? saved.step() : 0;
}
task<std::uint64_t> fit_otherwise(train::session& run, settings how, std::uint64_t seed) { return fit(run, std::move(how), seed); }

struct fixture {
    template <class... Args>
    std::uint64_t run(Args&&... args) {
        return peers[0].run(train::run(options, std::forward<Args>(args)...));
    }
    train::saved_checkpoint newest() { return peers[0].run(train::list_checkpoints(storage::store::open(folder.path()))).at(0); }

    group peers{2};
    temporary_directory folder;
    train::run_options options = on_ranks(2, folder.path());
    static constexpr std::uint64_t seed = std::uint64_t{1} << 60;
};

TEST_CASE_METHOD(fixture, "write a sample of the current format to COVEY_TRAIN_SAMPLE", "[.]") {
    const char* const to = std::getenv("COVEY_TRAIN_SAMPLE");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(to != nullptr);
    options.checkpoints = to;
    run(fn<fit>, settings(), seed);
}

TEST_CASE_METHOD(fixture, "other arguments are refused unless they may change, as in the frozen sample of format 2", "[train]") {
    if (GENERATE(false, true)) {
        fs::copy(covey_test::program("../corpus/train/checkpoints-v2"), folder.path(), fs::copy_options::recursive);
    } else {
        run(fn<fit>, settings(), seed);
    }
    const settings longer{.epochs = 2}, faster{.rate = 0.2, .epochs = 2}, other{.data = "second"};
    CHECK_THROWS_WITH(run(fn<fit>, faster, seed), Contains("argument 1.rate was 0.1 and is 0.2") && Contains("may_change"));
    CHECK_THROWS_WITH(run(fn<fit>, other, seed), Contains("argument 1.data differs"));
    CHECK_THROWS_WITH(run(fn<fit>, settings(), seed + 1), Contains("argument 2 was 1152921504606846976 and is 1152921504606846977"));
    CHECK_THROWS_WITH(run(fn<fit_otherwise>, settings(), seed), Contains("the function was covey_test_train_resuming::fit and is"));
    CHECK_THROWS_WITH(run(fn<fit>, train::may_change(faster, "epochs"), seed), Contains("argument 1.rate"));
    CHECK_THROWS_WITH(run(fn<fit>, train::may_change(longer, "epoch"), seed), Contains("there is no argument 1.epoch"));
    CHECK(fs::exists(folder.file("generation-0000000001")));  // no refused run has taken the location over
    CHECK(peers[0].run(newest().get<settings>("settings")).data == "first");

    CHECK(run(fn<fit>, settings(), seed) == 1);
    CHECK(run(fn<fit>, train::may_change(longer, "data, epochs"), seed) == 2);
    CHECK(run(fn<fit>, longer, train::may_change(7U)) == 3);
    options.allow_changes = true;
    CHECK(run(fn<fit_otherwise>, other, seed) == 4);
}

task<std::uint64_t> save_once(train::session& run, covey::packed /*with_handle*/, bool restores) {
    if (restores) co_await run.restore();
    co_await run.save(train::checkpoint(restores ? 2 : 1));
    co_return 0;
}

TEST_CASE_METHOD(fixture, "a run that has not restored does not replace checkpoints, and other handles are not compared", "[train]") {
    const auto handle = [this] { return covey::packed::from(peers[0].run(covey::put(1))); };
    run(fn<save_once>, handle(), false);
    CHECK_THROWS_WITH(run(fn<save_once>, handle(), false), Contains("call restore()"));
    run(fn<save_once>, handle(), train::may_change(true));
    CHECK(newest().step() == 2);
}

struct stored_data {
    covey::object<std::vector<float>> inputs, unused;
    std::vector<covey::object<std::string>> files;
};
task<std::uint64_t> fit_stored(train::session& run, stored_data /*data*/) {
    const settings how;
    co_return co_await fit(run, how, 0);
}

TEST_CASE_METHOD(fixture, "objects among the arguments are compared by their contents", "[train]") {
    const std::size_t size = GENERATE(std::size_t{3}, std::size_t{300'000});
    const auto data = [&](float last, const std::vector<std::string>& files) {
        std::vector<float> inputs(size);
        inputs.back() = last;
        stored_data all{peers[0].run(covey::put(inputs)), {}, {}};
        for (const std::string& each : files) all.files.push_back(peers[0].run(covey::put(each)));
        return all;
    };
    run(fn<fit_stored>, data(1, {"a", "b"}));
    CHECK_THROWS_WITH(run(fn<fit_stored>, data(2, {"a", "b"})), Contains("argument 1.inputs differs"));
    CHECK_THROWS_WITH(run(fn<fit_stored>, data(1, {"b", "a"})), Contains("argument 1.files differs"));
    CHECK_THROWS_WITH(run(fn<fit_stored>, data(1, {"a", "b", ""})), Contains("argument 1.files differs"));
    CHECK(run(fn<fit_stored>, data(1, {"a", "b"})) == 1);
    CHECK(run(fn<fit_stored>, train::may_change(data(2, {"a", "b"}), "inputs")) == 2);
}

struct source {
    covey::object<int> rows;
    double weight = 1;
    covey::packed with_handle;
};
struct nested_data {
    std::vector<source> sources;
    std::optional<covey::object<int>> validation;
    std::map<std::string, covey::object<int>> by_name;
    std::tuple<int, std::variant<int, covey::object<int>>> mixed;
};
task<std::uint64_t> fit_nested(train::session& run, nested_data /*data*/) {
    const settings how;
    co_return co_await fit(run, how, 0);
}

TEST_CASE_METHOD(fixture, "objects within containers are compared, and so are the values beside them", "[train]") {
    const auto put = [this](int value) { return peers[0].run(covey::put(value)); };
    const auto data = [&] { return nested_data{{{put(1), 1, covey::packed::from(put(0))}}, put(2), {{"a", put(3)}}, {4, put(5)}}; };
    const auto check_refused = [&](const std::string& field, const auto& change) {
        nested_data changed = data();
        change(changed);
        CHECK_THROWS_WITH(run(fn<fit_nested>, changed), Contains("argument 1." + field + " differs"));
    };
    run(fn<fit_nested>, data());
    check_refused("sources", [&](nested_data& each) { each.sources[0].rows = put(9); });
    check_refused("sources", [&](nested_data& each) { each.sources[0].weight = 2; });
    check_refused("validation", [&](nested_data& each) { each.validation = put(9); });
    check_refused("by_name", [&](nested_data& each) { each.by_name["a"] = put(9); });
    check_refused("by_name", [&](nested_data& each) { each.by_name = {{"b", put(3)}}; });
    check_refused("mixed", [&](nested_data& each) { std::get<0>(each.mixed) = 9; });
    check_refused("mixed", [&](nested_data& each) { std::get<1>(each.mixed) = put(9); });
    CHECK(run(fn<fit_nested>, data()) == 1);
}

struct renamed {
    double rate;
    std::string data;
    int epochs;
};

TEST_CASE_METHOD(fixture, "a value is read only as the type that it was saved as", "[train]") {
    run(fn<fit>, settings(), seed);
    CHECK_THAT(failure_of(peers[0], newest().get<double>("seed")), Contains("unsigned long, not double"));
    CHECK_THAT(failure_of(peers[0], newest().get<renamed>("settings")), Contains("get_unchecked"));
    CHECK(peers[0].run(newest().get_unchecked<renamed>("settings")).epochs == 1);

    // As a build in which two fields had changed places would have saved it.
    const storage::store store = storage::store::open(folder.path()).sub(newest().name());
    std::string manifest(covey::as_text(covey::bytes_view(peers[0].run(store.get("manifest")).value())));
    manifest.replace(manifest.find(" rate 0"), 7, " rate 2");
    peers[0].run(store.put("manifest", covey::as_bytes_view(manifest)));
    CHECK_THAT(failure_of(peers[0], newest().get<settings>("settings")), Contains("settings::rate at 2, not 0"));
}

struct numbers {
    static covey::stream<std::vector<int>> read(std::vector<int> all, std::size_t count) {
        for (auto at = all.begin(); at != all.end();) {
            std::vector<int> part(at, at + std::min(static_cast<std::ptrdiff_t>(count), all.end() - at));
            at += std::ssize(part);
            co_yield std::move(part);
        }
    }
    std::size_t size() const { return rows.size(); }
    numbers skip(std::size_t count) const { return {{rows.begin() + static_cast<std::ptrdiff_t>(count), rows.end()}}; }
    covey::stream<std::vector<int>> batches(std::size_t count) const { return read(rows, count); }

    std::vector<int> rows;
};

TEST_CASE_METHOD(fixture, "a shard_cursor refuses a position in other rows of the same sizes", "[train]") {
    using cursor = train::shard_cursor<numbers>;
    const std::vector<numbers> shards{{{1, 2, 3}}, {{4, 5, 6}}, {{7, 8, 9}}}, shuffled{{{1, 2, 3}}, {{5, 4, 6}}, {{7, 8, 9}}};
    cursor first(shards, 1), same(shards, 2), other(shuffled, 1);
    train::position by_sizes = first.where();
    peers[0].run(first.next(0, 3));
    same.seek(first.where());
    CHECK(peers[0].run(same.next(2, 3)).parts == std::vector<std::vector<int>>{{8, 9}});
    other.seek(first.where());
    CHECK_THAT(failure_of(peers[0], other.next(0, 3)), Contains("for other rows"));
    CHECK_THROWS_WITH(other.seek(first.where()), Contains("for other rows"));
    CHECK_THROWS_WITH(cursor({shards[0]}, 1).seek(first.where()), Contains("another size"));

    CHECK(by_sizes.fingerprint == covey::hash_combine(covey::hash_combine(covey::hash_combine(1, 3) + 1, 3) + 1, 3));  // as in format 1
    by_sizes.offset = 1;
    other.seek(by_sizes);
    CHECK(peers[0].run(other.next(1, 3)).parts == std::vector<std::vector<int>>{{4}});
}

}  // namespace covey_test_train_resuming
