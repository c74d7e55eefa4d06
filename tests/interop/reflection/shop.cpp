// One source, built with reflection and as C++20. Each build calls the other's functions.
//   interop_shop_26 OTHER_PROGRAM, which starts OTHER_PROGRAM --join ADDRESS
#include <covey/covey.hpp>
#include <covey/reflection.hpp>
#include <covey/wire/fields.hpp>

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <string>
#include <vector>

#ifdef __cpp_impl_reflection
#define SERIALIZABLE [[= covey::all_members]]
#define SERIALIZE(...)
#else
#define SERIALIZABLE
#define SERIALIZE(...) \
    void serialize(auto& archive) { archive(__VA_ARGS__); }
#endif

class SERIALIZABLE item {
public:
    item() = default;
    explicit item(std::string name) : m_name(std::move(name)) {}
    const std::string& name() const { return m_name; }
    SERIALIZE(m_name)

private:
    std::string m_name;
};

class SERIALIZABLE order : item {
public:
    order() = default;
    order(std::string name, std::vector<int> prices) : item(std::move(name)), m_prices(std::move(prices)) {}
    std::string describe() const {
        return name() + " " + std::to_string(m_prices.size()) + " " + std::to_string(m_prices.back() * m_count);
    }
    void repeat() { ++m_count; }
    SERIALIZE(static_cast<item&>(*this), m_prices, m_count)

private:
    std::vector<int> m_prices;
    int m_count = 1;
};

covey::event other_is_done;

namespace shop {

order repeat(order o) {
    o.repeat();
    return o;
}
int price(int net) { return net + 1; }
int price(int net, int tax) { return net + tax; }
covey::task<void> finish() {
    other_is_done.set();
    co_return;
}
template <class T>
void not_exposed(T*) {}
void price(char*) = delete;

}  // namespace shop

constexpr int (*price_of_one)(int) = shop::price;
constexpr int (*price_of_two)(int, int) = shop::price;

#ifdef __cpp_impl_reflection
// clang-format off
template struct covey::expose_namespace<^^shop>;

// [reflection]
class [[=covey::all_members]] account {
public:
    void add(int amount) { m_amounts.push_back(amount); }
    std::size_t entries() const { return m_amounts.size(); }

private:
    std::vector<int> m_amounts;
};

namespace bank {
account deposit(account a, int amount) { a.add(amount); return a; }
}

template struct covey::expose_namespace<^^bank>;
// [/reflection]
// clang-format on
#else
template struct covey::expose<shop::repeat>;
template struct covey::expose<price_of_one>;
template struct covey::expose<price_of_two>;
template struct covey::expose<shop::finish>;
#endif

covey::task<bool> call_other(covey::peer* self) {
    using namespace std::chrono_literals;
    while (self->mesh_members().size() < 2) co_await covey::schedule_after(10ms);
    const auto members = self->mesh_members();
    const covey::call_options other = covey::on(members[members[0].id() == self->id() ? 1 : 0].id());
    const order back = co_await covey::remote(other, shop::repeat, order("tea", {1, 2, 3}));
    const int one = co_await covey::remote(other, price_of_one, 5);
    const int two = co_await covey::remote(other, price_of_two, 5, 3);
    co_await covey::remote(other, shop::finish);
    co_await other_is_done.wait();
    co_return back.describe() == "tea 3 6" && one == 6 && two == 8;
}

int main(int argc, char** argv) try {
    alarm(120);
    covey::peer_config config;
    if (argc == 3) config.join = {argv[2]};
    covey::peer self(config);
    std::string flag = "--join", address = to_string(self.address());
    const std::array<char*, 4> words{argv[1], flag.data(), address.data(), nullptr};
    pid_t child = 0;
    if (argc == 2 && posix_spawn(&child, argv[1], nullptr, nullptr, words.data(), environ) != 0) return 2;
    bool is_right = self.run(call_other(&self));
#ifdef __cpp_impl_reflection
    is_right = is_right && covey::wire::field_names<item>() == std::vector<std::string>{"m_name"};
    is_right = is_right && self.run(self.remote(bank::deposit, account(), 5)).entries() == 1;
#endif
    int status = 0;
    if (child != 0) waitpid(child, &status, 0);
    return is_right && status == 0 ? 0 : 1;
} catch (const std::exception& e) {
    std::fprintf(stderr, "%s\n", e.what());
    return 1;
}
