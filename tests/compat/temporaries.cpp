// Arguments that commit b5e6f32 accepted on GCC 12, where later checks may warn of them but must not refuse them. Never edit this file.
// No co_await expression holds a braced temporary that owns memory, so every form is correct on GCC 12 too.
#include <covey/covey.hpp>
#include <covey/place/team.hpp>

#include <array>
#include <cstdio>
#include <functional>
#include <string>
#include <utility>
#include <vector>

namespace compat {

using covey::fn;
using covey::task;

constexpr int full = 42;

struct job {
    std::string text;
};
job make_job() { return {std::string(full, 'x')}; }
int length(const job& j) { return static_cast<int>(j.text.size()); }
task<int> length_later(job j) { co_return length(j); }
job joined(const job& a, const job& b) { return {a.text + b.text}; }
job job_of(int size) { return {std::string(static_cast<std::size_t>(size), 'x')}; }
int same(int n) { return n; }
std::array<job, 2> two_jobs() { return {make_job(), make_job()}; }

struct converts_to_job {
    operator job() const { return make_job(); }
};
struct flags {
    int bits : 8;
    static const int undefined = 5;  // has no address
};

class holder {
public:
    explicit holder(job first) : m_job(std::move(first)) {}
    int add(const job& more) {
        m_job.text += more.text;
        return size();
    }
    int size() const { return length(m_job); }

private:
    job m_job;
};

int forms = 0, wrong = 0;

void expect(const char* form, int value, int expected) {
    ++forms;
    if (value == expected) return;
    ++wrong;
    std::printf("%s gave %d instead of %d\n", form, value, expected);
}

int total(const std::vector<int>& all) {
    int sum = 0;
    for (const int each : all) sum += each;
    return sum;
}
template <class Result>
int total(const std::vector<Result>& all) {
    int sum = 0;
    for (const Result& each : all) sum += *each;
    return sum;
}

task<void> channels() {
    covey::channel<job> queue(4);
    job named = make_job(), converted = converts_to_job();
    co_await queue.send(std::move(named));
    co_await queue.send(make_job());
    co_await queue.send(std::move(converted));
    for (const char* const form : {"send of a moved struct", "send of a result", "send of a converted value"}) {
        const auto received = co_await queue.receive();
        expect(form, length(*received), full);
    }
}
/// These are never awaited, because their temporaries end with the statement.
[[maybe_unused]] void unawaited_sends(covey::channel<job>& queue) {
    static_cast<void>(queue.send({"text"}));
    static_cast<void>(queue.send({.text = "text"}));
    static_cast<void>(queue.send({}));
    static_cast<void>(queue.send(converts_to_job()));
}

task<void> calls() {
    job named = make_job();
    auto moved = covey::spawn(fn<length>, std::move(named));
    auto braced = covey::spawn(fn<length>, job{"four"});
    int n = co_await std::move(moved);
    expect("spawn of a moved struct", n, full);
    n = co_await std::move(braced);
    expect("spawn of a braced struct", n, 4);
    n = co_await covey::spawn({.retries = 1}, fn<length>, make_job());
    expect("spawn with options", n, full);
    named = make_job();
    n = co_await covey::co_invoke(&length_later, std::move(named));
    expect("co_invoke", n, full);
}

task<void> fan_outs(std::vector<covey::member> all) {
    const int peers = static_cast<int>(all.size());
    job named = make_job();
    const auto each = co_await covey::on_every(all, fn<length>, std::move(named));
    expect("on_every", total(each), peers * full);
    const auto told = co_await covey::broadcast(fn<length>, make_job());
    int reached = 0;
    for (const auto& one : told) reached += one.has_value() ? 1 : 0;
    expect("broadcast", reached, peers);

    const covey::gang places = co_await covey::make_gang(2);
    const auto in_gang = co_await covey::on_every(places, fn<length>, make_job());
    expect("on_every in a gang", total(in_gang), 2 * full);
    flags set{3};
    auto of_bits = covey::on_every(places, fn<same>, set.bits);
    const auto bits = co_await std::move(of_bits);
    expect("on_every of a bit-field", total(bits), 6);
}

task<void> maps() {
    std::array<job, 2> named = two_jobs();
    const auto lengths = co_await covey::map(std::move(named), fn<length>);
    expect("map", total(lengths), 2 * full);
    const auto tried = co_await covey::try_map(two_jobs(), fn<length>);
    expect("try_map", total(tried), 2 * full);
    auto completed = covey::map_as_completed(two_jobs(), fn<length>);
    const auto first = co_await completed.next();
    const auto second = co_await completed.next();
    expect("map_as_completed", first->second + second->second, 2 * full);
    co_await covey::for_each(two_jobs(), fn<length>);

    const std::vector<int> sizes{1, 2, 3};
    int reported = 0;
    auto progress = [to = &reported, text = make_job()](std::size_t) { *to = length(text); };
    co_await covey::map(sizes, fn<same>, {.progress = std::move(progress)});
    expect("progress with a moved closure", reported, full);

    const job sum = co_await covey::map_reduce(sizes, fn<job_of>, make_job(), &joined);
    expect("map_reduce from a struct", length(sum), full + 6);
    auto add = [text = make_job()](int a, int b) { return a + b + length(text); };
    int n = co_await covey::map_reduce(sizes, fn<same>, 0, std::move(add));
    expect("map_reduce with a moved closure", n, 3 * full + 6);
    n = co_await covey::map_reduce(sizes, fn<same>, flags::undefined, std::plus<>());
    expect("map_reduce from a constant", n, 11);
    const auto join = [](const job& a, const job& b) { return joined(a, b); };
    const job reduced = co_await covey::reduce(two_jobs(), make_job(), join);
    expect("reduce", length(reduced), 3 * full);
}

task<void> loops() {
    const std::vector<job> jobs(3, make_job());
    const std::vector<int> sizes{1, 2, 3};
    const auto join = [](const job& a, const job& b) { return joined(a, b); };
    const auto make = [](int size) { return job_of(size); };
    job start = make_job();
    job sum = co_await covey::parallel_reduce(jobs, std::move(start), join);
    expect("parallel_reduce", length(sum), 4 * full);
    sum = co_await covey::parallel_reduce(sizes, make_job(), join, make);
    expect("parallel_reduce of a function", length(sum), full + 6);
    sum = co_await covey::parallel_reduce(1, 4, make_job(), join, make);
    expect("parallel_reduce of indices", length(sum), full + 6);
    flags set{3};
    const std::plus<> plus;
    auto from_bits = covey::parallel_reduce(sizes, set.bits, plus);
    int n = co_await std::move(from_bits);
    expect("parallel_reduce from a bit-field", n, 9);
    n = co_await covey::parallel_reduce(sizes, flags::undefined, plus);
    expect("parallel_reduce from a constant", n, 11);
}

task<void> actors() {
    job named = make_job();
    const auto one = co_await covey::get_or_spawn<holder>("holder", std::move(named));
    const int n = co_await one.call<&holder::size>();
    expect("get_or_spawn", n, full);
    const auto mesh = co_await covey::spawn_mesh<holder>(2, make_job());
    auto sizes = co_await mesh.call_all<&holder::size>();
    expect("spawn_mesh", total(sizes), 2 * full);
    sizes = co_await mesh.call_all<&holder::add>(make_job());
    expect("call_all", total(sizes), 4 * full);
    sizes = co_await mesh.call_all_with<&holder::add>({}, make_job());
    expect("call_all_with", total(sizes), 6 * full);
    co_await mesh.tell_all<&holder::add>(make_job());
    sizes = co_await mesh.call_all<&holder::size>();
    expect("tell_all", total(sizes), 8 * full);
}

task<int> in_team(covey::team& team, job given) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    const covey::cpu_group group = co_await team.join();
    std::vector<int> values(1, length(given));
    auto add = [text = make_job()](int a, int b) { return a + b + length(text) - full; };
    co_await group.all_reduce(values, std::move(add));
    const int sum = values[0];
    auto again = [text = make_job()](int a, int b) { return a + b + length(text) - full; };
    co_await group.reduce_scatter(values, std::move(again));
    co_await team.commit(group, std::move(given));  // NOLINT(performance-move-const-arg): released programs write this
    co_await team.commit(group, make_job());
    const job state = make_job();
    co_await team.commit<covey::cpu_group, job>(group, state);
    co_return sum / static_cast<int>(group.size());
}

task<int> app(covey::peer& self) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    co_await channels();
    co_await calls();
    co_await fan_outs(self.members());
    co_await maps();
    co_await loops();
    co_await actors();
    const int mean = co_await covey::run_team({.least = 2}, fn<in_team>, make_job());
    expect("run_team, all_reduce and commit", mean, full);
    std::printf("%d forms, %d wrong\n", forms, wrong);
    co_return wrong;
}

}  // namespace compat

int main(int argc, char** argv) { return covey::run(argc, argv, compat::app); }
