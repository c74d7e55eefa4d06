// What changes between two runs: the order of names, the encoding of equal values, the job behind an ID, and the size of a volume.
#include <covey/core/random.hpp>
#include <covey/durable.hpp>
#include <covey/durable/detail/journal.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <unordered_map>
#include <unordered_set>

// The names of these functions and types are part of the frozen sample.
namespace covey_test_durable::changes {

namespace durable = covey::durable;
namespace detail = durable::detail;
namespace fs = std::filesystem;
using Catch::Contains;
using covey::fn;
using covey::task;

enum class colour : std::int16_t { none = -1, red, green, flag = 4096 };
struct picture {
    int width, height;
    std::vector<std::optional<colour>> colours;
    std::vector<picture> parts;
};
using weights = std::unordered_map<int, double>;

std::atomic<int> runs{0};
picture measure() {
    ++runs;
    return {1920, 1080, {colour::green}, {}};
}
int count(const weights&) { return ++runs; }

std::string replaced(std::string_view text, const std::string& from, const std::string& to) {
    return std::string(text).replace(text.find(from), from.size(), to);
}

struct two_runs {
    two_runs() { runs = 0; }
    ~two_runs() { start_job(nullptr, nullptr, nullptr); }

    template <class T>
    T run(task<T> work) {
        return peers[0].run(std::move(work));
    }
    void start_job(const char* id, const char* instance, const char* token) const {
        const std::pair<const char*, const char*> variables[] = {{"COVEY_JOB_ID", id},
                                                                 {"COVEY_JOB_INSTANCE", instance},
                                                                 {"COVEY_JOB_TOKEN", token},
                                                                 {"COVEY_JOB_STORAGE", id != nullptr ? location.c_str() : nullptr}};
        // NOLINTNEXTLINE(concurrency-mt-unsafe)
        for (const auto& [name, value] : variables) value != nullptr ? setenv(name, value, 1) : unsetenv(name);
    }
    /// Acts as a build in which `picture` has these names.
    void use_names(const std::string& kind, std::string_view names) {
        const durable::open_options options{.location = location};
        if (kind == "step") {
            const detail::journal_place place = detail::locate(options, "steps").place;
            const std::shared_ptr<detail::journal> log = run(detail::journal::open(detail::io_of(place.store), place.options));
            detail::steps steps(log);
            detail::step_request request = detail::step_function<&measure>::request("measure", {});
            request.names = names;
            request.inputs.emplace_back();
            run(steps.step(std::move(request)));
            run(log->commit(log->access([](const detail::table&) {})));
        } else if (kind == "state") {
            detail::cell cell(detail::journal_request(options, "states/picture"), covey::wire::type_schema<picture>(), names);
            run(cell.open());
            run(cell.save(detail::encode(picture{1920, 1080, {}, {}})));
        } else {
            run(detail::collection::open("queues", "pictures", options, covey::wire::type_schema<picture>(), names));
        }
    }
    /// The same through the public interface, with the real names.
    void use_picture(const std::string& kind) {
        const durable::open_options options{.location = location};
        int width = 1920;
        if (kind == "step") width = run(run(durable::workflow::open(options)).step("measure", fn<measure>)).width;
        if (kind == "state") width = run(durable::state<picture>::open("picture", options))->width;
        if (kind == "queue") run(durable::queue<picture>::open("pictures", options));
        CHECK(width == 1920);
    }
    durable::volume mount() { return run(durable::volume::mount("files", {.location = location, .scratch = folder.file("scratch")})); }

    covey_test::temporary_directory folder;
    std::string location = folder.file("store");
    covey_test_call::group peers{1};
};

namespace {
template <class A, class B>
struct outer {
    enum plain { low, high = 3 };
};
}  // namespace

TEST_CASE("the names of fields and enumerators are found in nested types") {
    using plain = outer<int, char>::plain;
    if (covey::storage::detail::has_enumerator_names<plain>)
        CHECK_THAT(std::string(detail::names_of<plain>()), Contains(" high 3\n") && Catch::EndsWith(" low 0\n"));
    CHECK(detail::names_of<int, std::string, std::vector<std::byte>>().empty());
    CHECK(detail::names_of<std::map<int, picture>>() ==
          "N18covey_test_durable7changes6colourE flag 4096\nN18covey_test_durable7changes6colourE green 1\n"
          "N18covey_test_durable7changes6colourE none -1\nN18covey_test_durable7changes6colourE red 0\n"
          "N18covey_test_durable7changes7pictureE colours 2\nN18covey_test_durable7changes7pictureE height 1\n"
          "N18covey_test_durable7changes7pictureE parts 3\nN18covey_test_durable7changes7pictureE width 0\n");
}

TEST_CASE_METHOD(two_runs, "a field or enumerator that has moved suspends the job", "[waits]") {
    const std::string kind = GENERATE("step", "state", "queue");
    const std::string_view names = detail::names_of<picture>();
    CAPTURE(kind);
    SECTION("fields") {
        use_names(kind, replaced(replaced(names, "height 1", "height 0"), "width 0", "width 1"));
        CHECK_THROWS_WITH(use_picture(kind), Contains("picture::height at 0, not 1"));
    }
    SECTION("enumerators") {
        use_names(kind, replaced(names, "green 1", "green 2"));
        CHECK_THROWS_AS(use_picture(kind), durable::suspended);
    }
    SECTION("but not one that is renamed, or recorded without names") {
        use_names(kind, "");
        use_names(kind, replaced(names, "green 1", "lime 1"));
        use_picture(kind);
        CHECK_THROWS_WITH(use_names(kind, replaced(names, "green 1", "lime 2")), Contains("colour::lime at 1, not 2"));
        CHECK(runs == (kind == "step" ? 1 : 0));
    }
}

/// Returns equal values, with random orders of iteration and signs of zero.
weights shuffled_weights(covey::random_source& dice) {
    weights made(dice.below(200));
    while (made.size() < 20) {
        const auto key = static_cast<int>(dice.below(20));
        made[key * 37] = key % 2 == 0 ? key : dice.chance(0.5) ? 0.0 : -0.0;
    }
    return made;
}

TEST_CASE_METHOD(two_runs, "equal values are equal, however they are encoded", "[waits]") {
    covey::random_source dice(1);
    const durable::open_options options{.location = location};
    const auto values = run(durable::dict<double, weights>::open("values", options));
    run(values.put(-0.0, shuffled_weights(dice)));
    for (int i = 0; i < 5; ++i) {
        const auto flow = run(durable::workflow::open(options));
        CHECK(run(flow.step("count", fn<count>, shuffled_weights(dice))) == 1);
        CHECK(run(flow.map("each", std::vector<weights>{shuffled_weights(dice)}, fn<count>)).at(0) == 2);
        CHECK(run(values.replace(i % 2 == 0 ? 0.0 : -0.0, shuffled_weights(dice), shuffled_weights(dice))));
    }
    weights other = shuffled_weights(dice);
    other[0] = 1;
    CHECK_FALSE(run(values.replace(0.0, other, other)));
    CHECK(run(values.size()) == 1);
    CHECK_THROWS_WITH(run(run(durable::workflow::open(options)).step("count", fn<count>, other)), Contains("other arguments"));
}

struct nested {
    std::map<int, std::optional<weights>> by_number;
    std::variant<int, std::pair<float, std::unordered_multiset<int>>> either;
    double plain[2];
};

TEST_CASE("the canonical encoding reaches into nested types") {
    covey::random_source dice(2);
    const auto make = [&](float zero, std::unordered_multiset<int> set) {
        const nested value{{{1, shuffled_weights(dice)}}, std::pair(zero, std::move(set)), {zero, 1}};
        return detail::canonical<nested>(detail::encode(value));
    };
    CHECK(make(0.0F, {1, 2, 2, 14}) == make(-0.0F, {14, 2, 1, 2}));
    CHECK(make(0.0F, {1, 2, 2, 14}) != make(0.0F, {1, 1, 2, 14}));
}

TEST_CASE_METHOD(two_runs, "a journal belongs to one job, not to its ID", "[waits]") {
    const auto steps_run_by = [&](const char* instance, const char* token) {
        start_job("nightly", instance, token);
        runs = 0;
        run(run(durable::workflow::open()).step("measure", fn<measure>));
        const bool is_new = run(run(durable::dict<std::string, int>::open("seen")).insert("a", 1));
        CHECK(is_new == (runs == 1));
        return runs.load();
    };
    CHECK(steps_run_by(nullptr, "101") == 1);  // an earlier version, which knows no instances
    CHECK(steps_run_by("100-a", "102") == 0);  // the same job, resumed with this version
    CHECK(steps_run_by("200-b", "201") == 1);
    CHECK(steps_run_by("200-b", "202") == 0);
    CHECK(steps_run_by("150-c", "151") == 1);  // the clock was set back

    location = "/dev/null/none";
    start_job("nightly", "300-d", "301");
    CHECK_THROWS_WITH(durable::workflow::open(), Contains("peerd up --storage"));
    CHECK_THROWS_WITH(durable::volume::mount("files"), Contains("peerd up --storage"));
}

std::map<std::string, std::string> files_in(const durable::volume& mounted) {
    std::map<std::string, std::string> files;
    for (const auto& each : fs::directory_iterator(mounted.path())) files[each.path().filename()] = covey_test::read_file(each.path());
    return files;
}

TEST_CASE_METHOD(two_runs, "the versions of a volume grow with its changes, not with its size") {
    covey::random_source dice(3);
    const durable::volume mounts[] = {mount(), mount()};
    std::map<std::string, std::string> expected;
    constexpr std::size_t commits = 100;
    for (std::size_t i = 0; i < commits; ++i) {
        const durable::volume& writer = mounts[dice.below(2)];
        run(writer.reload());
        const std::string name = std::string(200, 'f') + std::to_string(dice.below(80));
        if (dice.chance(0.2) && expected.erase(name) != 0) {
            fs::remove(writer.path(name));
        } else {
            std::ofstream(writer.path(name)) << (expected[name] = std::to_string(i));
        }
        REQUIRE(run(writer.commit()) == i + 1);
        if (i % 33 == 0) REQUIRE(files_in(mount()) == expected);
    }
    std::uintmax_t bytes = 0;
    for (const auto& each : fs::directory_iterator(location + "/volumes/files/versions")) bytes += each.file_size();
    CHECK(bytes < commits * 1500);  // whole manifests take over 7,000 each
}

TEST_CASE_METHOD(two_runs, "write a sample with names and deltas to COVEY_DURABLE_SAMPLE", "[.]") {
    const char* const to = std::getenv("COVEY_DURABLE_SAMPLE");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(to != nullptr);
    location = to;
    for (const char* const kind : {"step", "state", "queue"}) use_names(kind, detail::names_of<picture>());
    const durable::volume files = mount();
    for (int i = 0; i < 40; ++i) std::ofstream(files.path(std::to_string(i))) << "same";
    run(files.commit());
    fs::rename(files.path("0"), files.path("renamed"));
    run(files.commit());
}

TEST_CASE_METHOD(two_runs, "the frozen sample with names and deltas opens") {
    const char* const tests = std::getenv("COVEY_TEST_DURABLE_DIR");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(tests != nullptr);
    fs::copy(fs::path(tests) / "samples/v2", location, fs::copy_options::recursive);
    for (const char* const kind : {"step", "state", "queue"}) {
        CHECK_THROWS_AS(use_names(kind, replaced(detail::names_of<picture>(), "red 0", "red 2")), durable::suspended);
        use_picture(kind);
    }
    CHECK(runs == 0);
    const std::map<std::string, std::string> files = files_in(mount());
    CHECK((files.size() == 40 && files.at("renamed") == "same" && !files.contains("0")));
}

}  // namespace covey_test_durable::changes
