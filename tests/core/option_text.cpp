#include <covey/core/detail/process_limits.hpp>
#include <covey/core/error.hpp>
#include <covey/core/option_text.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <optional>
#include <random>
#include <sstream>
#include <string>
#include <vector>
#if __has_include(<format>)
#include <format>
#endif

namespace covey_test_core_option_text {

using namespace covey;

struct options {
    option_text where{};
    option_name name{};
    option_list<int> ids{};
};
static_assert(std::is_trivially_destructible_v<options> && std::is_trivially_copyable_v<option_text>);
constexpr options fixed{.where = "zone=a", .name = "ann"};
static_assert(fixed.where == "zone=a" && fixed.name.size() == 3 && fixed.ids.empty());

/// Lowers the limit of stored text to nothing for a scope.
class no_more_text {
public:
    no_more_text() = default;
    no_more_text(const no_more_text&) = delete;
    no_more_text& operator=(const no_more_text&) = delete;
    ~no_more_text() { detail::process_limits::option_bytes_max.value = m_before; }

private:
    std::size_t m_before = detail::process_limits::option_bytes_max.value.exchange(0);
};

TEST_CASE("options keep their text through copies, whatever becomes of its source", "[core]") {
    std::mt19937 random(45);
    std::vector<options> all(8);
    std::vector<std::string> model(all.size());
    for (int step = 0; step < 2000; ++step) {
        const std::size_t to = random() % all.size(), from = random() % all.size();
        if (random() % 3 == 0) {
            all[to] = all[from];
            model[to] = model[from];
        } else if (random() % 3 == 0) {
            const std::size_t skipped = random() % (model[from].size() + 1);
            all[to].where = all[from].where.substr(skipped);
            all[to].name = all[from].name.substr(skipped);
            model[to] = model[from].substr(skipped);
        } else {
            std::string text(random() % 256, '\0');
            for (char& each : text) each = static_cast<char>(random());
            model[to] = text;
            all[to] = {.where = text, .name = text};
            text.assign(text.size(), '?');
        }
        all.shrink_to_fit();
        all.reserve(2 * all.size());  // moves them
        for (std::size_t i = 0; i < all.size(); ++i) REQUIRE((all[i].where == model[i] && all[i].name == model[i]));
    }
}

TEMPLATE_TEST_CASE("option text is read and assigned as a string_view is", "[core]", option_text, option_name) {
    const std::string text = "some/path";
    TestType field = text + "/file";
    const std::string_view& view = field;
    std::string copy;
    copy = field;
    copy += field;
    std::ostringstream out;
    out << field;
    CHECK(view == "some/path/file");
    CHECK(copy == out.str() + std::string(field));
    CHECK(std::filesystem::path(field).filename() == "file");
    CHECK(std::optional<std::string_view>(field) == view);
    CHECK(std::hash<TestType>()(field) == std::hash<std::string_view>()(view));
#ifdef __cpp_lib_format
    CHECK(std::format("{}", field) == view);
#endif
    field = {text.data(), 4};
    CHECK(std::string_view(field.data()) == "some");  // NOLINT(bugprone-suspicious-stringview-data-usage): it is zero-terminated
    field = text.c_str();
    CHECK(field == text);
    field = {};
    CHECK(field.empty());
}

TEST_CASE("an option list copies a temporary and refers to a named container", "[core]") {
    const options owning{.ids = std::vector<int>(100, 7)};
    std::vector<int> named(100, 8);
    const options referring{.ids = named};
    CHECK(std::ranges::equal(owning.ids, std::vector<int>(100, 7)));
    CHECK(referring.ids.data() == named.data());
}

TEST_CASE("option text is stored once and within its limit, and names are not stored", "[core]") {
    const std::string text(5000, 'x');
    const option_text first = text, second = "second", third = "third";
    const no_more_text limit;
    CHECK(option_text(text).data() == first.data());
    CHECK_THROWS_WITH(option_text(text + "y"), Catch::Contains("option_bytes_max"));
    CHECK(option_name(std::string("a name that is new")) == "a name that is new");
    CHECK(option_name(text).size() == 255);
    CHECK(second != third);
}

}  // namespace covey_test_core_option_text
