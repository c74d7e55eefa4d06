// The code of the pages on calls, serialization, scheduling, errors and observability. Needs three peers.
#include "expect.hpp"

#include <covey/covey.hpp>

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

using namespace std::chrono_literals;

// [expose]
int square(int x) { return x * x; }
template struct covey::expose<square>;  // once, at global scope
// [/expose]

int factor = 0;

// [price_of]
int price_of(int item, const std::vector<int>& table) { return table.at(static_cast<std::size_t>(item)); }
// [/price_of]

// [producer]
covey::stream<int> count_to(int n) {
    for (int i = 1; i <= n; ++i) co_yield i;
}
// [/producer]

// [context]
long search(covey::context& ctx, long limit) {
    long tried = 0;
    while (tried < limit && !ctx.stop_token().stop_requested()) ++tried;
    return tried;
}
// [/context]

covey::task<void> calls(covey::peer& self) {
    // [remote]
    const covey::peer_id other = self.members().back().id();
    const int a = co_await covey::remote(square, 3);                     // on any peer
    const int b = co_await covey::remote(covey::on(other), square, 4);   // on that peer
    const int c = co_await covey::remote({.deadline = 30s}, square, 5);  // with options
    // [/remote]
    expect(a == 9 && b == 16 && c == 25, "remote");

    // [lambda]
    const std::string text = "covey";
    const auto prefix = [length = 3U](const std::string& s) { return s.substr(0, length); };
    const std::string start = co_await covey::remote(covey::on(other), prefix, text);  // "cov"
    // [/lambda]
    expect(start == "cov", "captures");

    // [globals]
    factor = 21;  // a global: this changes it in this process only
    const auto read = [] { return factor; };
    const int before = co_await covey::remote(covey::on(other), read);  // 0

    const auto write = [](int value) { factor = value; };
    co_await covey::on_every(self.members(), write, 21);
    const int after = co_await covey::remote(covey::on(other), read);  // 21
    // [/globals]
    expect(before == 0 && after == 21, "globals");

    // [map]
    const std::vector<int> inputs{1, 2, 3, 4};
    const std::vector<int> squares = co_await covey::map(inputs, square);
    const int total = co_await covey::map_reduce(inputs, square, 0, std::plus{});  // 30
    // [/map]
    expect(squares.at(3) == 16 && total == 30, "map");

    // [shared]
    const std::vector<int> prices{5, 8, 13, 21, 34};
    const std::vector<int> costs = co_await covey::map(inputs, covey::fn<price_of>, prices);
    const int bill = co_await covey::map_reduce(inputs, covey::fn<price_of>, 0, std::plus{}, {.retries = 10}, prices);  // 76
    // [/shared]
    expect(costs.at(0) == 8 && bill == 76, "shared arguments");

    // [stream]
    covey::stream<int> numbers = covey::remote_stream(covey::on(other), covey::fn<count_to>, 100);
    int sum = 0;
    while (const std::optional<int> n = co_await numbers.next()) sum += *n;
    // [/stream]
    expect(sum == 5050, "streams");

    const long tried = co_await covey::remote(covey::on(other), covey::fn<search>, 10L);
    expect(tried == 10, "context");

    // [once]
    const covey::call_options once{.retries = 3, .target = other, .at_most_once = true};
    const int result = co_await covey::remote(once, square, 6);
    // [/once]
    expect(result == 36, "at_most_once");

    // [statistics]
    const covey::call_statistics stats = self.call_statistics();
    const covey::function_statistics* entry = stats.find("square(int)");  // null if never called
    // [/statistics]
    expect(entry != nullptr && entry->made.values() >= 12, "statistics");
}

// [types]
struct point {  // an aggregate needs no code
    double x = 0;
    double y = 0;
};

class route {  // private members need serialize()
public:
    void add(const std::string& name, point p) { m_stops[name] = p; }
    std::size_t size() const { return m_stops.size(); }

    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_stops);  // list every member; used for both writing and reading
    }

private:
    std::map<std::string, point> m_stops;
};
static_assert(covey::wire::serializable<route>);
// [/types]

namespace vendor {
class url {
public:
    const std::string& text() const { return m_text; }
    void parse(const std::string& text) { m_text = text; }

private:
    std::string m_text;
};
}  // namespace vendor

// [foreign]
namespace vendor {  // the namespace of the type
template <class Archive>
void save(Archive& archive, const url& value) {
    archive(value.text());
}

template <class Archive>
void load(Archive& archive, url& value) {
    std::string text;
    archive(text);
    value.parse(text);
}
}  // namespace vendor
// [/foreign]

covey::task<void> serialization(covey::peer_id other) {
    route path;
    path.add("home", {1, 2});
    vendor::url link;
    link.parse("file:///a");
    const auto measure = [](const route& r, const vendor::url& u) { return r.size() + u.text().size(); };
    const std::size_t size = co_await covey::remote(covey::on(other), measure, path, link);
    expect(size == 10, "serialization");
}

covey::task<void> scheduling() {
    // [resources]
    const int a = co_await covey::remote(square, 2);  // wherever a worker is free
    const int b = co_await covey::remote({.cores = 1, .where = "zone=a"}, square, 3);
    const int c = co_await covey::remote({.resources = "licences=1"}, square, 4);
    // [/resources]
    expect(a + b + c == 29, "resources");

    // [gang]
    const covey::gang slots = co_await covey::make_gang(2, {.cores = 1});
    const int first = co_await covey::remote(slots.at(0), square, 5);
    // [/gang]
    expect(first == 25, "gangs");
}

covey::task<void> errors(covey::peer_id other) {
    // [errors]
    const auto parse = [](const std::string& text) { return std::stoi(text); };
    std::string problem;
    try {
        co_await covey::remote(covey::on(other), parse, "ten");
    } catch (const covey::remote_error& e) {  // the function threw
        problem = e.type_name();              // "std::invalid_argument"
    } catch (const covey::error& e) {         // the call failed
        problem = e.code() == covey::errc::timed_out ? "too slow" : e.what();
    }
    // [/errors]
    expect(problem == "std::invalid_argument", "remote_error");
}

covey::task<void> all(covey::peer& self) {
    expect(self.members().size() == 3, "peerd run -n 3");
    const covey::peer_id other = self.members().back().id();
    co_await calls(self);
    co_await serialization(other);
    co_await scheduling();
    co_await errors(other);
}

int main(int argc, char** argv) { return covey::run(argc, argv, all); }
