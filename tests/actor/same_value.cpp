// A function sees the value that its caller passed, on the caller's peer and on another one, or an error says why not.
#include <covey/covey.hpp>

#include <call/support.hpp>
#include <complex>
#include <deque>
#include <list>
#include <map>
#include <set>

namespace same_value {

struct tariff {
    tariff() = default;
    tariff(const tariff&) = default;
    tariff& operator=(const tariff&) = default;
    virtual ~tariff() = default;
    virtual int price() const { return base; }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(base);
    }
    int base = 100;
};
struct discounted : tariff {
    int price() const override { return base - discount; }
    template <class Archive>
    void serialize(Archive& archive) {
        tariff::serialize(archive);
        archive(discount);
    }
    int discount = 0;
};
struct not_exposed : tariff {
    int price() const override { return 0; }
};

struct shop_error : std::runtime_error {
    using runtime_error::runtime_error;
    virtual int missing() const = 0;
};
struct sold_out : shop_error {
    using shop_error::shop_error;
    int missing() const override { return count; }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(count);
    }
    int count = 0;
};

}  // namespace same_value

template struct covey::expose_derived<same_value::discounted>;
template struct covey::expose_exception<same_value::sold_out>;

namespace same_value {

using covey::fn;
using covey::on;
using covey::remote;
using covey_test_call::group;

struct direction {
    bool descending = false;
    bool operator()(int a, int b) const { return descending ? a > b : a < b; }
};
struct last_digit {
    int base = 1;
    std::size_t operator()(int a) const { return static_cast<std::size_t>(a % base); }
    bool operator()(int a, int b) const { return a % base == b % base; }
};
enum class colour : std::uint8_t { red, green };

struct plain_kinds {
    bool flag = false;
    double number = 0;
    colour shade = colour::red;
    std::string text;
    std::array<int, 2> fixed{};
    std::vector<bool> bits;
    std::deque<int> queue;
    std::list<std::string> list;
    std::multimap<int, std::optional<int>> map;
    std::tuple<std::pair<int, char>, std::variant<int, std::string>> nested;
    std::complex<double> complex;
    std::chrono::system_clock::time_point time;
    friend bool operator==(const plain_kinds&, const plain_kinds&) = default;
};
plain_kinds some_plain_kinds() {
    const std::chrono::system_clock::time_point time(std::chrono::seconds(5));
    return {true, -1.5, colour::green, "a", {1, 2}, {true, false}, {3}, {"b"}, {{1, 2}, {1, {}}}, {{4, 'c'}, "d"}, {1, 2}, time};
}

/// Kinds that operator== cannot compare.
struct subtle_kinds {
    discounted derived;
    std::unique_ptr<tariff> owned;
    std::vector<std::shared_ptr<tariff>> shared;
    std::unique_ptr<int> number;
    std::set<int, direction> ordered;
    std::unordered_set<int, last_digit, last_digit> hashed;
};
discounted with_discount(int discount) {
    discounted made;
    made.discount = discount;
    return made;
}
subtle_kinds some_subtle_kinds() {
    const auto one = std::make_shared<discounted>(with_discount(3));
    return {with_discount(1),
            std::make_unique<discounted>(with_discount(2)),
            {one, one, std::make_shared<tariff>()},
            std::make_unique<int>(4),
            std::set<int, direction>({1, 5, 9}, direction{true}),
            std::unordered_set<int, last_digit, last_digit>({1, 12}, 0, last_digit{10}, last_digit{10})};
}
std::vector<int> observe(const subtle_kinds& v) {
    return {v.derived.price(),          v.owned->price(), v.shared[0]->price(), v.shared[2]->price(),
            v.shared[0] == v.shared[1], *v.number,        *v.ordered.begin(),   v.hashed.contains(21)};
}

template <class T>
T echo(T value) {
    return value;
}
int price_of(const tariff& t) { return t.price(); }
int price_of_copy(tariff t) { return t.price(); }  // NOLINT(performance-unnecessary-value-param)
int price_for(int /*item*/, const tariff& t) { return t.price(); }
int price_behind(const std::shared_ptr<const tariff>& t) { return t->price(); }
std::unique_ptr<tariff> make_not_exposed() { return std::make_unique<not_exposed>(); }
void buy() {
    sold_out thrown("no tea");
    thrown.count = 3;
    throw sold_out(thrown);
}

struct shop {
    shop() = default;
    explicit shop(const tariff& /*initial*/) {}
    int price(const tariff& t) const { return t.price(); }
    int price_behind(const std::shared_ptr<const tariff>& t) const { return t->price(); }
    std::unique_ptr<tariff> secret() const { return make_not_exposed(); }
};

/// Returns the message of the errc::bad_argument that a call throws.
template <class Call>
std::string refusal_of(Call call) {
    try {
        static_cast<void>(call());
    } catch (const covey::error& e) {
        if (e.code() == covey::errc::bad_argument) return e.what();
    }
    return "not refused";
}

TEST_CASE("a function observes the same for each kind of value, locally and remotely", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const std::vector<int> expected{99, 98, 97, 100, 1, 4, 9, 1};
    REQUIRE(observe(some_subtle_kinds()) == expected);
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        const plain_kinds plain = some_plain_kinds();
        CHECK(self.run(remote(on(there), fn<echo<plain_kinds>>, plain)) == plain);
        subtle_kinds argument = some_subtle_kinds();
        CHECK(self.run(remote(on(there), fn<observe>, covey::moved(argument))) == expected);
        CHECK(observe(self.run(remote(on(there), fn<some_subtle_kinds>))) == expected);
    }
    const subtle_kinds stored = some_subtle_kinds();
    CHECK(observe(*self.run(self.run(covey::put(stored)).get())) == expected);
}

struct special : tariff {};
const tariff& special_tariff() {
    static const special one;
    return one;
}
struct special_shop {
    const tariff& best() const { return special_tariff(); }
};

TEST_CASE("a call that would slice an object is refused", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const covey::call_options there = on(peers.id(1));
    const auto sliced = Catch::Contains("same_value::special would be sent as a same_value::tariff, which slices it");
    const auto generic = [](const auto& t) { return t.price(); };
    const std::vector<int> items{1};
    const covey::actor<shop> store = self.run(covey::spawn_actor<shop>(there));
    const covey::actor<special_shop> other = self.run(covey::spawn_actor<special_shop>(there));
    CHECK_NOTHROW(self.run(remote(there, fn<price_of>, tariff())));
    CHECK_NOTHROW(self.run(remote(there, fn<price_of_copy>, special_tariff())));
    CHECK_THROWS_WITH(self.run(remote(there, fn<price_of>, special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(remote(on(peers.id(0)), fn<price_of>, special())), sliced);
    CHECK_THROWS_WITH(self.run(remote(there, fn<price_of>, std::cref(special_tariff()))), sliced);
    CHECK_THROWS_WITH(self.run(remote(there, generic, special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(covey::tell(there, fn<price_of>, special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(remote(there, fn<special_tariff>)), sliced);
    CHECK_THROWS_WITH(self.run(covey::remote_object(there, fn<special_tariff>)), sliced);
    CHECK_THROWS_WITH(self.run(covey::spawn_actor<shop>(there, special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(covey::put(special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(covey::on_every(self.members(), fn<price_of>, special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(covey::map(items, fn<price_for>, special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(covey::map(std::vector<special>(1), fn<price_of>)), sliced);
    CHECK_THROWS_WITH(self.run(store.call<&shop::price>(special_tariff())), sliced);
    CHECK_THROWS_WITH(self.run(other.call<&special_shop::best>()), sliced);
    CHECK_THAT(refusal_of([] { return covey::spawn_object(fn<price_of>, special_tariff()); }), sliced);
}

TEST_CASE("functions and methods take exposed classes, and refuse others", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const std::shared_ptr<const tariff> known = std::make_shared<discounted>(with_discount(10));
    const std::shared_ptr<const tariff> unknown = make_not_exposed();
    const auto remedy = Catch::Contains("expose_derived<same_value::not_exposed>");
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        CHECK(self.run(remote(on(there), fn<price_behind>, known)) == 90);
        CHECK_THAT(refusal_of([&] { return self.run(remote(on(there), fn<price_behind>, unknown)); }), remedy);
        CHECK_THAT(refusal_of([&] { return self.run(remote(on(there), fn<make_not_exposed>)); }), remedy);
        const std::string name = "shop" + to_string(there);
        for (const auto& each :
             {self.run(covey::spawn_actor<shop>(on(there))), self.run(covey::spawn_actor<shop>({.target = there, .name = name}))}) {
            CHECK(self.run(each.call<&shop::price_behind>(known)) == 90);
            CHECK_THAT(refusal_of([&] { return self.run(each.call<&shop::price_behind>(unknown)); }), remedy);
            CHECK_THAT(refusal_of([&] { return self.run(each.call<&shop::secret>()); }), remedy);
        }
    }
}

struct scratch {
    std::shared_ptr<int> count;
};
struct hidden_scratch {
    template <class Archive>
    void serialize(Archive& archive) {
        archive(count);
    }
    std::shared_ptr<int> count;
};
class hidden_tally {
public:
    explicit hidden_tally(std::size_t bytes = 0) : m_text(bytes, 'x') {}
    int bump() const { return ++m_count; }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_text);
    }

private:
    std::string m_text;
    mutable int m_count = 0;
};
/// It can be neither copied nor assigned.
struct hidden_owner {
    template <class Archive>
    void serialize(Archive& archive) {
        archive(count);
    }
    std::unique_ptr<int> count;
    const int step = 1;
};
int bump_owner(int /*input*/, const hidden_owner& owner) { return *owner.count += owner.step; }
int bump_class(int /*input*/, const hidden_tally& small, const scratch& other, const hidden_tally& large) {
    return small.bump() * ++*other.count * large.bump();
}
struct tally {
    mutable int count = 0;
};
// NOLINTNEXTLINE(performance-unnecessary-value-param): one parameter by value and one by reference
int bump_all(int /*input*/, scratch a, const scratch& alias, const tally& c, const std::vector<int>& table) {
    ++*a.count;
    return 100 * *alias.count + 10 * ++c.count + table.at(0);
}
int bump_owned(int /*input*/, const std::unique_ptr<int>& count) { return ++*count; }
int bump_hidden(int /*input*/, const hidden_scratch& s) { return ++*s.count; }

static_assert(covey::detail::maybe_changeable<std::vector<tally>> && !covey::detail::maybe_changeable<plain_kinds>);

TEST_CASE("each call of a map gets its own mutable state", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const std::vector<int> inputs(200);
    const scratch zero{std::make_shared<int>(0)};
    const hidden_scratch behind{zero.count};
    const tally none;
    const hidden_tally small, large(5000);
    const std::vector<int> table{7};
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        const std::vector<covey::peer_id> only{there};
        const covey::map_options options{.any_of = only};
        CHECK(self.run(covey::map(inputs, fn<bump_all>, options, zero, zero, none, table)) == std::vector<int>(inputs.size(), 117));
        CHECK(self.run(covey::map(inputs, fn<bump_owned>, options, std::make_unique<int>(0))) == std::vector<int>(inputs.size(), 1));
        CHECK(self.run(covey::map(inputs, fn<bump_class>, options, small, zero, large)) == std::vector<int>(inputs.size(), 1));
        hidden_owner owner;
        owner.count = std::make_unique<int>(0);
        CHECK(self.run(covey::map(inputs, fn<bump_owner>, options, covey::moved(owner))) == std::vector<int>(inputs.size(), 1));
        CHECK(self.run(covey::map(inputs, fn<bump_hidden>, options, behind)) == std::vector<int>(inputs.size(), 1));
    }
    CHECK(*zero.count == 0);
    CHECK_FALSE(covey::detail::is_changeable(tariff()));
    CHECK_FALSE(covey::detail::is_changeable(std::make_shared<const discounted>()));
    CHECK(covey::detail::is_changeable(std::make_shared<discounted>()));
}

TEST_CASE("a handler for a base class catches an exposed derived exception", "[actor]") {
    group peers(2);
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        try {
            peers[0].run(remote(on(there), fn<buy>));
            FAIL("nothing was thrown");
        } catch (const shop_error& e) {
            CHECK((e.missing() == 3 && std::string(e.what()) == "no tea"));
        }
    }
}

}  // namespace same_value
