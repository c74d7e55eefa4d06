// The CSV export and the importance of parameters.
#include "support.hpp"

#include <map>

namespace covey_test_tune_analysis {

using namespace covey_test_tune;

TEST_CASE("the CSV export has a row for each trial, and quotes what needs it", "[tune]") {
    const tune::parameter size{"size", whole_range(0, 1e6), 1e5}, kind{"a,b", choice_of({"x", "say \"y\""}), 1};
    const std::vector<trial_record> trials{{0, trial_state::complete, {size}, {0.25, 3}, {{7, 1}}, {}, "", 1, 1.5},
                                           {1, trial_state::pruned, {kind, size}, {}, {{2, 9}}},
                                           {2, trial_state::failed, {}, {}, {}, {}, "two\nlines"}};
    CHECK(tune::results({tune::minimize, tune::maximize}, trials).csv() ==
          "trial,state,value,value_1,param_size,\"param_a,b\",step,seconds,restarts,error\r\n"
          "0,complete,0.25,3,100000,,7,1.5,1,\r\n"
          "1,pruned,9,,100000,\"say \"\"y\"\"\",2,0,0,\r\n"
          "2,failed,,,,,,0,0,\"two\nlines\"\r\n");
}

/// Returns the shares of a function of two reals, a choice and a real that only one alternative has.
template <class Objective>
std::map<std::string, double> shares_of(std::uint64_t seed, const Objective& objective) {
    covey::random_source random(seed);
    std::vector<trial_record> trials;
    for (std::size_t i = 0; i < 200; ++i) {
        const double x = random.uniform(), y = random.uniform(), z = random.uniform(), c = static_cast<double>(random.below(3));
        std::vector<tune::parameter> given{{"x", real_range(), x}, {"y", real_range(), y}, {"c", choice_of({"p", "q", "r"}), c}};
        if (c == 1) given.push_back({"z", real_range(), z});
        trials.push_back({i, trial_state::complete, given, {objective(x, y, c)}});
    }
    std::map<std::string, double> shares;
    for (const tune::parameter_importance& each : tune::results({tune::minimize}, trials).importance()) shares[each.name] = each.share;
    return shares;
}

TEST_CASE("importance matches the known shares of variance", "[tune]") {
    const auto seed = GENERATE(range<std::uint64_t>(0, 5));
    auto shares = shares_of(seed, [](double x, double y, double) { return 2 * x + y; });
    CHECK(shares["x"] == Approx(0.8).margin(0.1));
    CHECK(shares["y"] == Approx(0.2).margin(0.1));
    CHECK(shares["x"] + shares["y"] + shares["c"] + shares["z"] == Approx(1));

    shares = shares_of(seed, [](double x, double y, double) { return (x - 0.5) * (y - 0.5); });  // neither matters alone
    CHECK(std::min(shares["x"], shares["y"]) > 0.3);
    shares = shares_of(seed, [](double x, double, double c) { return c == 1 ? HUGE_VAL : x; });
    CHECK((shares["c"] > 0.5 && shares["x"] > 0.15 && shares["y"] + shares["z"] < 0.05));
    CHECK(shares_of(seed, [](double, double, double) { return 1.0; }).at("x") == 0);
    CHECK_THROWS_WITH(tune::results().importance(), Contains("no objective 0"));
}

}  // namespace covey_test_tune_analysis
