// Arguments that covey::durable of commit b5e6f32 accepted on GCC 12. Never edit this file. Each task is created in a statement of its
// own, so every form is correct on GCC 12 too.
#include <covey/covey.hpp>
#include <covey/durable.hpp>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <utility>

namespace {

using covey::task;
namespace durable = covey::durable;

struct note {
    std::string text;
    int number = 0;
};
note make_note(int number) { return {"a text that is too long to be stored inline", number}; }
int number_of(const note& n) { return n.number; }

struct converts_to_note {
    int number;
    operator note() const { return make_note(number); }
};
struct flags {
    int bits : 8;
    static const int undefined = 5;  // has no address
};

std::string results;
void record(int number) { results += std::to_string(number) + " "; }

task<void> queues(durable::open_options options) {
    const auto queue = co_await durable::queue<note>::open("queue", options);
    note named = make_note(1);
    // NOLINTNEXTLINE(performance-move-const-arg): released programs write this
    std::array pushes{queue.push(std::move(named)),    queue.push(make_note(2)),
                      queue.push({"text", 3}),         queue.push({.text = "text", .number = 4}),
                      queue.push(converts_to_note{5}), queue.push({})};
    for (task<void>& each : pushes) {
        co_await std::move(each);
        const auto message = co_await queue.pop();
        record(message.value.number);
    }
}

task<void> dicts(durable::open_options options) {
    const auto dict = co_await durable::dict<note, note>::open("dict", options);
    task<void> put = dict.put({"key", 1}, {.text = "value", .number = 6});
    co_await std::move(put);
    auto get = dict.get({"key", 1});
    const auto found = co_await std::move(get);
    record(found->number);
    std::array changes{dict.insert(converts_to_note{2}, make_note(7)), dict.replace(make_note(2), converts_to_note{7}, {"value", 8}),
                       dict.erase({"absent", 3})};
    for (task<bool>& each : changes) {
        const bool changed = co_await std::move(each);
        record(changed ? 1 : 0);
    }
}

task<void> states(durable::open_options options) {
    std::array opens{durable::state<note>::open("braced", options, {"text", 9}),
                     durable::state<note>::open("result", options, make_note(10)),
                     durable::state<note>::open("converted", options, converts_to_note{11})};
    for (auto& each : opens) {
        const auto state = co_await std::move(each);
        record(state->number);
    }
    flags set{12};
    auto from_bits = durable::state<int>::open("bits", options, set.bits);
    const auto state = co_await std::move(from_bits);
    record(*state);
}

task<void> steps(durable::workflow& flow, note given) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    const int number = co_await flow.step("step", covey::fn<number_of>, std::move(given));
    record(number);
    auto mapping = flow.map("map", std::array<note, 1>{make_note(14)}, covey::fn<number_of>);
    const auto numbers = co_await std::move(mapping);
    record(numbers[0]);
}

task<int> app(covey::peer& /*self*/) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    std::string folder = std::filesystem::temp_directory_path() / "covey-compat-XXXXXX";
    if (::mkdtemp(folder.data()) == nullptr) co_return 1;
    durable::open_options options;
    options.location = folder;
    co_await queues(options);
    co_await dicts(options);
    co_await states(options);
    co_await durable::run(options, &steps, make_note(13));
    const std::string second = folder + "/second";
    options.location = second;
    auto body = [kept = make_note(10)](durable::workflow&, int more) -> task<void> {
        record(kept.number + more);
        return []() -> task<void> { co_return; }();
    };
    co_await durable::run(options, std::move(body), flags::undefined);
    std::filesystem::remove_all(folder);
    std::printf("results: %s\n", results.c_str());
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, app); }
