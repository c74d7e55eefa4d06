// The user types of serialization.md, remote-calls.md and errors.md.
#include "expect.hpp"

#include <covey/covey.hpp>
#include <covey/wire/json.hpp>

// [placeholder]
class email {
public:
    explicit email(std::string text) : m_text(std::move(text)) {}
    bool is_at(const std::string& domain) const { return m_text.ends_with("@" + domain); }

    template <class Archive>
    void serialize(Archive& archive) {
        archive(cereal::make_nvp("address", m_text));  // the name is for JSON
    }

private:
    std::string m_text;
};

template <>
struct covey::wire::placeholder<email> {
    static email make() { return email("nobody@example.org"); }  // any valid value
};
// [/placeholder]

// [polymorphic]
struct shape {
    virtual ~shape() = default;
    virtual double area() const = 0;
};

struct square : shape {
    double side = 1;
    double area() const override { return side * side; }

    template <class Archive>
    void serialize(Archive& archive) {
        archive(side);  // if a base has members, call its serialize() first
    }
};
template struct covey::expose_derived<square>;  // once, at global scope

double area_of(const std::unique_ptr<shape>& any) { return any->area(); }
// [/polymorphic]

// [exception]
struct not_found : std::runtime_error {
    using runtime_error::runtime_error;
};
template struct covey::expose_exception<not_found>;  // once, at global scope
// [/exception]

int price_of(const std::string& product) { throw not_found("no " + product); }

void convert() {
    // [json]
    struct order {
        email customer;
        std::vector<int> items;
        std::optional<std::string> note;
    };
    const auto parsed = covey::wire::parse_json<order>(R"({"customer": {"address": "a@b.org"}, "items": [7]})");
    const nlohmann::json json = covey::wire::to_json(parsed);

    std::string header;  // "customer,items,note,"
    covey::wire::for_each_field(parsed, [&](std::string_view name, const auto& /*field*/) { header.append(name).append(","); });
    // [/json]
    expect(json.at("items").at(0) == 7 && header == "customer,items,note,", "field names");
}

covey::task<void> call(covey::peer& self) {
    const covey::peer_id other = self.members().back().id();
    // [member]
    const email ann("ann@example.org");
    const bool is_ours = co_await covey::remote(covey::on(other), covey::fn<&email::is_at>, ann, "example.org");
    // [/member]
    expect(is_ours, "member functions");

    const double area = co_await covey::remote(covey::on(other), covey::fn<area_of>, std::make_unique<square>());
    expect(area == 1, "polymorphic values");

    std::string problem;
    // [catch]
    try {
        co_await covey::remote(covey::on(other), covey::fn<price_of>, "tea");
    } catch (const not_found& e) {
        problem = e.what();  // "no tea"
    }
    // [/catch]
    expect(problem == "no tea", "typed exceptions");
}

int main(int argc, char** argv) {
    convert();
    return covey::run(argc, argv, call);
}
