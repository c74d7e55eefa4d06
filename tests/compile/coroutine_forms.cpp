// Coroutine forms that compilers have got wrong. tools/compiler-check compiles one at a time, with -DFORM_<name>. It uses no part of
// covey. The exit code is 0 if each value was destroyed exactly once.
#include <coroutine>
#include <exception>
#include <initializer_list>
#include <utility>

namespace {

int live = 0;
bool has_finished = false;
volatile bool is_cached = false;
std::coroutine_handle<> suspended;

struct counted {
    counted() { ++live; }
    counted(int /*value*/) { ++live; }
    counted(const counted& /*other*/) { ++live; }
    counted(std::initializer_list<int> /*values*/, int /*more*/) { ++live; }
    counted& operator=(const counted&) = default;
    ~counted() { --live; }
};

struct request {
    counted data;
    int row = 0;
};

struct with_default {
    counted data = 1;
};

struct rows {
    counted data;
    int first = 1;
    const int* begin() const { return &first; }
    const int* end() const { return &first + 1; }
};

template <class T>
struct later {
    bool await_ready() const noexcept { return false; }
    void await_suspend(std::coroutine_handle<> waiting) const noexcept { suspended = waiting; }
    T await_resume() const { return T(); }
};

struct task {
    struct promise_type {
        static task get_return_object() { return {}; }
        static std::suspend_never initial_suspend() noexcept { return {}; }
        static std::suspend_never final_suspend() noexcept { return {}; }
        static void return_void() { has_finished = true; }
        static void unhandled_exception() { std::terminate(); }
    };
};

template <class T, class... Args>
later<T> call(Args&&... /*arguments*/) {
    return {};
}
[[maybe_unused]] later<int> call_with_default(const with_default& /*options*/ = {}) { return {}; }

task form([[maybe_unused]] counted named) {
#if defined(FORM_braced_struct)
    co_await call<int>(request{named, 0});
#elif defined(FORM_closure)
    co_await call<int>([named] {});
#elif defined(FORM_default_argument)
    co_await call_with_default();
#elif defined(FORM_conditional_argument)
    co_await call<int>(is_cached ? counted() : named);
#elif defined(FORM_conditional_one_await)
    const counted result = is_cached ? named : co_await call<counted>();
#elif defined(FORM_conditional_two_awaits)
    const counted result = is_cached ? co_await call<counted>() : co_await call<counted>(1);
#elif defined(FORM_await_in_braces)
    const request result{named, co_await call<int>()};
#elif defined(FORM_await_in_condition)
    if (co_await call<bool>()) std::terminate();
#elif defined(FORM_short_circuit)
    [[maybe_unused]] const bool result = is_cached && co_await call<bool>(counted());
#elif defined(FORM_initializer_list)
    co_await call<int>(counted({1, 2}, 3));
#elif defined(FORM_structured_binding)
    [[maybe_unused]] auto [data, row] = co_await call<request>();
#elif defined(FORM_tuple_binding)
    [[maybe_unused]] auto [first, second] = co_await call<std::pair<counted, counted>>();
#elif defined(FORM_range_for)
    for ([[maybe_unused]] const int row : co_await call<rows>()) {}
#else
    const request result{named, 0};
    co_await call<int>(result);
#endif
}

}  // namespace

int main() {
    form(counted());
    while (suspended) std::exchange(suspended, nullptr).resume();
    return !has_finished ? 3 : live < 0 ? 1 : live > 0 ? 2 : 0;
}
