// cluster_large MIB DEPTH [LIMIT]: sends a tree of that depth to another peer, and then values of that size in every kind of message.
#include <covey/covey.hpp>

#include <cstdio>
#include <stdexcept>
#include <string>

namespace large {

using covey::task;

constexpr std::size_t stride = 65'521;  // a prime, so that a misplaced chunk moves the marks

char mark(std::size_t at) { return static_cast<char>(1 + at / stride % 127); }

std::string make(std::size_t bytes) {
    std::string value(bytes, '\0');
    for (std::size_t i = 0; i < bytes; i += stride) value[bytes - 1 - i] = mark(i);
    return value;
}

/// Returns the size of an intact value, and otherwise 0.
std::size_t measure(const std::string& value) {
    for (std::size_t i = 0; i < value.size(); i += stride) {
        if (value[value.size() - 1 - i] != mark(i)) return 0;
    }
    return value.size();
}

std::optional<std::string> make_nested(std::size_t bytes) { return make(bytes); }

covey::stream<std::string> make_items(std::size_t bytes) {
    co_yield make(bytes);
    co_yield make(0);  // needs the credit that the first item has overdrawn
}

covey::event has_noted;
std::size_t noted = 0;

void note(const std::string& value) {
    noted = measure(value);
    has_noted.set();
}

task<std::size_t> wait_for_note() {
    co_await has_noted.wait();
    co_return noted;
}

struct meter {
    std::size_t read(const std::string& value) const { return measure(value); }
};

struct node {
    std::size_t height = 0;
    std::unique_ptr<node> child;
};

std::size_t height_sum(const node& root) { return root.height + (root.child != nullptr ? height_sum(*root.child) : 0); }

void expect(const char* what, std::size_t actual, std::size_t expected) {
    if (actual != expected) throw std::runtime_error(std::string(what) + " arrived damaged");
    std::printf("%s ok\n", what);
    std::fflush(stdout);
}

task<void> send_tree(covey::peer_id other, std::size_t depth) {
    node root;
    for (std::size_t i = 1; i <= depth; ++i) root = node{i, std::make_unique<node>(std::move(root))};
    expect("tree", co_await covey::remote(covey::on(other), covey::fn<height_sum>, covey::moved(root)), depth * (depth + 1) / 2);
}

task<void> send_values(covey::peer_id other, std::size_t bytes) {
    const covey::call_options there = covey::on(other);
    expect("argument", co_await covey::remote(there, covey::fn<measure>, make(bytes)), bytes);
    expect("result", measure(co_await covey::remote(there, covey::fn<make>, bytes)), bytes);
    {
        const std::optional<std::string> nested = co_await covey::remote(there, covey::fn<make_nested>, bytes);
        expect("nested result", measure(*nested), bytes);
    }
    co_await covey::tell(there, covey::fn<note>, make(bytes));
    expect("tell", co_await covey::remote(there, covey::fn<wait_for_note>), bytes);

    const covey::actor<meter> actor = co_await covey::spawn_actor<meter>(there);
    expect("method", co_await actor.call<&meter::read>(make(bytes)), bytes);

    covey::stream<std::string> items = covey::remote(there, covey::fn<make_items>, bytes);
    std::size_t sum = 0;
    while (const std::optional<std::string> item = co_await items.next()) sum += measure(*item) + 1;
    expect("item", sum, bytes + 2);
}

task<void> send_all(covey::peer* self) {
    const covey::peer_id other = self->members().at(1).id();
    co_await send_tree(other, std::stoul(self->args()[2]));
    co_await send_values(other, std::stoul(self->args()[1]) << 20);
}

}  // namespace large

int main(int argc, char** argv) {
    if (argc < 3) return 2;
    covey::peer_config defaults;
    if (argc > 3 && argv[3][0] != '-') defaults.set_limit(argv[3]);
    return covey::run(argc, argv, [](covey::peer& self) { return large::send_all(&self); }, defaults);
}
