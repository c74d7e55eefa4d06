#include <covey/wire/fields.hpp>

#include <catch2/catch.hpp>

namespace fields {

using covey::wire::field_names;
using names = std::vector<std::string>;

namespace {
struct document {
    std::int64_t id;
    std::string text;
    float scores[2];
};
}  // namespace

template <class T>
struct box {
    T value;
};

class account {
    friend cereal::access;
    template <class Archive>
    void serialize(Archive& archive, std::uint32_t version) {
        if (version == 2) archive(cereal::make_nvp("balance", m_balance));
    }
    int m_balance = 0;
};

class savings : public account {
public:
    template <class Archive>
    void save(Archive& archive) const {
        archive(cereal::base_class<account>(this), cereal::make_nvp("percent", m_permille / 10));
    }
    template <class Archive>
    void load(Archive& archive) {
        int percent = 0;
        archive(cereal::base_class<account>(this), cereal::make_nvp("percent", percent));
        m_permille = percent * 10;
    }

private:
    int m_permille = 0;
};

struct renamed {
    int x;
};
template <class Archive>
void serialize(Archive& archive, renamed& value) {
    archive(cereal::make_nvp("unit price", value.x));
}

}  // namespace fields

CEREAL_CLASS_VERSION(fields::account, 2)
CEREAL_SPECIALIZE_FOR_ALL_ARCHIVES(fields::savings, cereal::specialization::member_load_save);

namespace fields {

TEST_CASE("the fields of an aggregate have the names of its members", "[wire]") {
    struct local {
        document first;
        std::optional<int> second_2;
    };
    struct empty {};
    CHECK(field_names<document>() == names{"id", "text", "scores"});
    CHECK(field_names<local>() == names{"first", "second_2"});
    CHECK(field_names<box<std::vector<int>>>() == names{"value"});
    CHECK(field_names<empty>().empty());
    STATIC_REQUIRE_FALSE(covey::wire::has_fields<int>);
    STATIC_REQUIRE_FALSE(covey::wire::has_fields<std::array<int, 2>>);
}

TEST_CASE("cereal's named values are fields", "[wire]") {
    CHECK(field_names<renamed>() == names{"unit price"});
    savings value;
    int next = 3;
    covey::wire::fill_fields(value, [&next](std::string_view, int& field) { field = next++; });
    std::string row;
    covey::wire::for_each_field(value, [&row](std::string_view name, int field) { row += std::string(name) + std::to_string(field); });
    CHECK(row == "balance3percent4");
}

}  // namespace fields
