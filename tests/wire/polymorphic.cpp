// Pointers to polymorphic base classes.
#include "round_trip.hpp"

#include <covey/wire/cereal_polymorphic.hpp>

#include <memory>
#include <vector>

namespace polymorphic_values {

struct term {
    virtual ~term() = default;
    virtual std::string text() const = 0;
};
struct zero : term {
    zero() = default;
    zero(const zero&) = delete;
    zero& operator=(const zero&) = delete;
    std::string text() const override { return "0"; }
};
struct not_exposed : zero {};
struct tagged {
    virtual ~tagged() = default;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(tag);
    }
    int tag = 0;
};
struct literal final : tagged, virtual term, std::enable_shared_from_this<literal> {
    literal() = default;
    explicit literal(int n) { tag = n; }
    std::string text() const override { return std::to_string(tag); }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(static_cast<tagged&>(*this));
    }
};
struct sum : term {
    std::string text() const override {
        std::string all = "(";
        for (const auto& each : owned) all += each ? each->text() + " " : "null ";
        return all + (shared ? shared->text() : "") + ")";
    }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(owned, shared);
    }
    std::vector<std::unique_ptr<term>> owned;
    std::shared_ptr<const term> shared;
};
struct for_cereal : tagged {
    template <class Archive>
    void serialize(Archive& archive) {
        archive(cereal::base_class<tagged>(this), more);
    }
    int more = 0;
};
struct dereferences {
    template <class Archive>
    void serialize(Archive& archive) {
        archive(*pointer);
    }
    std::unique_ptr<tagged> pointer = std::make_unique<tagged>();
};

}  // namespace polymorphic_values

template struct covey::expose_derived<polymorphic_values::zero>;
template struct covey::expose_derived<polymorphic_values::literal>;
template struct covey::expose_derived<polymorphic_values::sum>;
CEREAL_REGISTER_TYPE(polymorphic_values::for_cereal)

namespace polymorphic_values {

using Catch::Contains;
using covey_test_wire::bytes_of;
using covey_test_wire::decoded;
using covey_test_wire::round_trip;

std::unique_ptr<term> random_term(std::mt19937& random, int depth) {
    if (depth == 0 && random() % 2 == 0) return std::make_unique<zero>();
    if (depth == 0) return std::make_unique<literal>(static_cast<int>(random() % 100));
    auto made = std::make_unique<sum>();
    for (auto n = random() % 4; n != 0; --n) made->owned.push_back(random() % 5 == 0 ? nullptr : random_term(random, depth - 1));
    if (random() % 2 == 0) made->shared = random_term(random, depth - 1);
    return made;
}

TEST_CASE("trees of polymorphic objects survive a round trip", "[wire]") {
    std::mt19937 random(1);
    for (int i = 0; i != 100; ++i) {
        const std::unique_ptr<term> tree = random_term(random, i % 5);
        REQUIRE(round_trip(tree)->text() == tree->text());
    }
    CHECK(round_trip(dereferences()).pointer->tag == 0);
    CHECK(round_trip(std::make_unique<tagged>()) != nullptr);
    CHECK(round_trip(std::shared_ptr<term>()) == nullptr);
}

TEST_CASE("pointers to different bases of one object still share it", "[wire]") {
    const auto one = std::make_shared<literal>(7);
    using base_first = std::tuple<std::shared_ptr<term>, std::shared_ptr<const tagged>, std::shared_ptr<literal>>;
    const auto [as_term, as_tagged, itself] = round_trip(base_first(one, one, one));
    CHECK((as_term == itself && as_tagged == itself && itself != one && itself->tag == 7));
    CHECK(itself->shared_from_this() == itself);
    const auto pair = round_trip(std::pair<std::shared_ptr<literal>, std::shared_ptr<term>>(one, one));
    CHECK(pair.first == pair.second);
    covey_test_wire::check_damaged_input(base_first(one, one, one));
}

TEST_CASE("CEREAL_REGISTER_TYPE exposes a class", "[wire]") {
    auto original = std::make_unique<for_cereal>();
    original->tag = 1;
    original->more = 2;
    const auto copy = round_trip(std::unique_ptr<tagged>(std::move(original)));
    CHECK((copy->tag == 1 && dynamic_cast<const for_cereal&>(*copy).more == 2));
}

TEST_CASE("polymorphic objects that could not be received are refused", "[wire]") {
    CHECK_THROWS_WITH(bytes_of(std::unique_ptr<term>(std::make_unique<not_exposed>())),
                      Contains("covey::expose_derived<polymorphic_values::not_exposed>"));
    CHECK_THROWS_WITH(bytes_of(dereferences{std::make_unique<literal>()}), Contains("slice"));
    const auto cycle = std::make_shared<sum>();
    cycle->shared = cycle;
    CHECK_THROWS_WITH(bytes_of(cycle), Contains("cycle"));
    cycle->shared.reset();
}

TEST_CASE("input cannot choose an unknown class, a wrong base or any depth", "[wire]") {
    const std::string zero_name = typeid(zero).name();
    CHECK(decoded<std::unique_ptr<term>>(bytes_of(true, zero_name))->text() == "0");
    CHECK_THROWS_WITH(decoded<std::unique_ptr<term>>(bytes_of(true, std::string("a\nb"))), Contains("'a?b'"));
    CHECK_THROWS_WITH(decoded<std::unique_ptr<term>>(bytes_of(true, std::string(typeid(term).name()))), Contains("cannot receive"));
    CHECK_THROWS_WITH(decoded<std::unique_ptr<tagged>>(bytes_of(true, zero_name)), Contains("not a public and unambiguous base"));
    using two = std::pair<std::shared_ptr<term>, std::shared_ptr<tagged>>;
    CHECK_THROWS_WITH(decoded<two>(bytes_of(true, zero_name) + "\2"), Contains("not a public and unambiguous base"));
    CHECK_THROWS_WITH(decoded<two>(bytes_of(true, zero_name) + "\3"), Contains("was not sent"));

    const std::string level = bytes_of(true, std::string(typeid(sum).name())) + "\1";
    std::string deep;
    for (int i = 0; i != 100'000; ++i) deep += level;
    CHECK_THROWS_WITH(decoded<std::unique_ptr<term>>(deep), Contains("nest"));

    std::mt19937 random(3);
    covey_test_wire::check_damaged_input(random_term(random, 2));
}

}  // namespace polymorphic_values
