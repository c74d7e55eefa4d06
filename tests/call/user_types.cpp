// Users' classes, member functions and exceptions in every kind of call, on the caller's own peer and on another.
#include "support.hpp"

#include <covey/covey.hpp>

namespace user_types {

class label {
public:
    explicit label(std::string text) : m_text(std::move(text)) {}
    std::string text() const noexcept { return m_text; }
    label plus(const std::string& more) const { return label(m_text + more); }
    label minus(const std::string& less) const { return label(m_text.substr(less.size())); }
    label hidden(const std::string&) const { return *this; }
    covey::task<std::string> where(covey::context& about) const { co_return m_text + to_string(about.self()); }

    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_text);
    }

private:
    std::string m_text;
};

struct not_found : std::runtime_error {
    explicit not_found(const std::string& key) : runtime_error("no key " + key) {}
};
struct not_exposed : not_found {
    using not_found::not_found;
};
struct over_quota : std::exception {
    std::string user;
    const char* what() const noexcept override { return "over quota"; }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(user);
    }
};

}  // namespace user_types

template <>
struct covey::wire::placeholder<user_types::label> {
    static user_types::label make() { return user_types::label("?"); }
};
template struct covey::expose<&user_types::label::plus>;
template struct covey::expose<&user_types::label::minus>;
template struct covey::expose_exception<user_types::not_found>;
template struct covey::expose_exception<user_types::over_quota>;

namespace user_types {

using Catch::Contains;
using covey::fn;
using covey::on;
using covey::remote;
using covey_test_call::group;
using covey_test_call::outcome_of;

std::atomic<int> attempts{0};

void fail(const std::string& user) {
    ++attempts;
    if (user == "missing") throw not_found("k");
    if (user == "derived") throw not_exposed("k");
    over_quota thrown;
    thrown.user = user;
    throw over_quota(thrown);
}
covey::task<void> fail_at_caller(covey::context& about) { co_await remote(on(about.caller()), fn<fail>, "ann"); }

struct guard {
    int checks = 0;
    void check(const std::string& user) {
        ++checks;
        fail(user);
    }
};

struct batch {
    label name;
    std::vector<char> data;
};
batch echo(batch value) { return value; }

covey::stream<label> one_label() {
    const label only("a");
    co_yield only;
}
covey::stream<label> relay_then_fail(covey::stream<label> in, label suffix) {
    while (const std::optional<label> each = co_await in.next()) co_yield each->plus(suffix.text());
    fail("ann");
}
covey::task<void> read_relayed(covey::peer_id there, std::string& seen) {
    covey::stream<label> all = remote(on(there), fn<relay_then_fail>, one_label(), label("b"));
    while (const std::optional<label> each = co_await all.next()) seen += each->text();
}

/// Returns the member of the over_quota that a call throws.
template <class T>
std::string refused_user(covey::peer& self, covey::task<T> call) {
    try {
        static_cast<void>(self.run(std::move(call)));
    } catch (const over_quota& e) {
        REQUIRE(covey::as_remote_error(e) != nullptr);
        CHECK(covey::as_remote_error(e)->type_name() == "user_types::over_quota");
        CHECK(std::string(e.what()) == "over quota");
        return e.user;
    }
    return "nothing was thrown";
}

TEST_CASE("const member functions and classes without a default constructor work in calls", "[call]") {
    group peers(2);
    covey::peer& self = peers[0];
    const label ab("ab");
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        CHECK(self.run(remote(on(there), &label::plus, ab, "c")).text() == "abc");
        CHECK(self.run(remote(on(there), &label::minus, ab, "a")).text() == "b");
        CHECK(self.run(remote(on(there), fn<&label::where>, ab)) == "ab" + to_string(there));

        const batch large{ab, std::vector<char>(200'000, 'x')};
        const batch back = self.run(remote(on(there), fn<echo>, large));
        CHECK((back.name.text() == "ab" && back.data == large.data));

        const auto stored = self.run(covey::remote_object(on(there, {.idempotent = true}), fn<&label::plus>, ab, "d"));
        CHECK(self.run(stored.get())->text() == "abd");
    }
    CHECK(self.run(covey::map(std::vector{ab}, fn<&label::text>)).at(0) == "ab");
    CHECK(covey::detail::entry_of(fn<&label::plus>).readable_name() == "user_types::label::plus(std::string const&)");
    CHECK_THROWS_WITH(remote(&label::hidden, ab, ""),
                      Contains("expose<&its_class::its_name>") && Contains("--whole-archive") && Contains("-rdynamic"));
}

TEST_CASE("an exposed exception is caught as its own type", "[call]") {
    group peers(2);
    covey::peer& self = peers[0];
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        try {
            self.run(remote(on(there), fn<fail>, "missing"));
            FAIL("nothing was thrown");
        } catch (const not_found& e) {
            CHECK(std::string(e.what()) == "no key k");
            CHECK(covey::as_remote_error(e)->peer() == there);
        }
        const std::string binary("a\0b", 3);
        CHECK(refused_user(self, remote(on(there), fn<fail>, binary)) == binary);
        CHECK(refused_user(self, remote(on(there, {.at_most_once = true}), fn<fail>, "ann")) == "ann");
        CHECK(refused_user(self, remote(on(there), fn<fail_at_caller>)) == "ann");

        std::string seen;
        CHECK(refused_user(self, read_relayed(there, seen)) == "ann");
        CHECK(seen == "ab");

        attempts = 0;
        CHECK(refused_user(self, remote(on(there, {.retries = 2, .retry_if = covey::threw<over_quota>}), fn<fail>, "ann")) == "ann");
        CHECK(attempts == 3);

        CHECK(outcome_of(self, remote(on(there), fn<fail>, "derived")).type == "user_types::not_exposed");
        CHECK_THAT(outcome_of(self, remote(on(there), fn<fail>, std::string(70'000, 'x'))).message, Contains("exceeds 64 KiB"));
    }
    CHECK(covey::as_remote_error(not_found("local")) == nullptr);
}

TEST_CASE("actor methods throw exposed exceptions", "[call]") {
    group peers(2);
    covey::peer& self = peers[0];
    std::vector<covey::actor<guard>> all;
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        const std::string name = "guard" + to_string(there);
        all.push_back(self.run(covey::spawn_actor<guard>(on(there))));
        all.push_back(self.run(covey::spawn_actor<guard>({.target = there, .name = name})));
    }
    for (const auto& each : all) CHECK(refused_user(self, each.call<&guard::check>("ann")) == "ann");
    const covey::actor_mesh<guard> mesh(all);
    const auto results = self.run(mesh.call_all<&guard::check>("ann"));
    REQUIRE(results.size() == 4);
    for (const auto& each : results) CHECK_THROWS_AS(each.value(), over_quota);
}

TEST_CASE("an exception that the caller cannot decode stays a remote_error", "[call]") {
    using covey::detail::throw_remote;
    using namespace std::string_view_literals;
    CHECK_THROWS_AS(throw_remote("user_types::over_quota", "m\0\1x"sv, {}), over_quota);
    for (const std::string_view record : {"m"sv, "m\0\5x"sv, "m\0\1xy"sv})
        CHECK_THROWS_AS(throw_remote("user_types::over_quota", record, {}), covey::remote_error);
    CHECK_THROWS_WITH(throw_remote("unknown", "m\0\1x"sv, {}), Catch::EndsWith("unknown: m"));
}

}  // namespace user_types
