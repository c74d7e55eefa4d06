// Reports what depends on a peer's surroundings: the builds in its mesh, its stack and its OpenMP threads.
#include <covey/run.hpp>
#include <covey/sched/blocking.hpp>

#include <alloca.h>
#include <dlfcn.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <string>
#include <vector>

int library_price();

namespace {

using namespace std::chrono_literals;

const volatile char own_price[] = "price of this build: 3";  // NOLINT(modernize-avoid-c-arrays): the test changes it in a copy

int price(int /*input*/) {
    ::usleep(2000);
    return (own_price[sizeof own_price - 2] - '0') * library_price();
}

int use_stack(std::size_t mib) {
    auto* const bytes = static_cast<volatile char*>(alloca(mib << 20));
    for (std::size_t at = 0; at < mib << 20; at += 1 << 18) bytes[at] = 1;
    return bytes[0];
}

int openmp_threads() { return reinterpret_cast<int (*)()>(::dlsym(RTLD_DEFAULT, "omp_get_max_threads"))(); }

covey::task<void> report_prices(covey::peer* self) {
    for (int i = 0; i < 2000 && self->mesh_members().size() < 2; ++i) co_await covey::schedule_after(10ms);
    const std::vector<int> inputs(100);
    const std::vector<int> prices = co_await covey::map(inputs, covey::fn<price>);
    const int targeted = co_await covey::remote(covey::on(self->mesh_members().at(1).id()), covey::fn<price>, 0);
    std::printf("members: %zu, stale answers: %s, targeted: %d\n", self->members().size(),
                std::ranges::count(prices, price(0)) == 100 ? "none" : "some", targeted);
}

covey::task<int> app(covey::peer& self) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    const std::string what = self.args()[1];
    const covey::peer_id last = self.members().back().id();
    if (what == "prices") {
        co_await report_prices(&self);
    } else if (what == "openmp") {
        const int threads = co_await covey::remote(covey::on(last), covey::fn<openmp_threads>);
        std::printf("OpenMP threads: %d\n", threads);
    } else {
        const std::size_t mib = std::stoul(self.args()[2]);
        try {
            const int in_call = co_await covey::remote(covey::on(last), covey::fn<use_stack>, mib);
            const int in_blocking = co_await covey::blocking([mib] { return use_stack(mib); });
            std::printf("calls that returned: %d\n", in_call + in_blocking);
        } catch (const covey::crash_error& e) {
            std::printf("crash: %s\n", e.what());
        }
    }
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) {
    if (argc > 1 && std::string_view(argv[1]) == "openmp" && ::dlopen("libgomp.so.1", RTLD_NOW | RTLD_GLOBAL) == nullptr) return 77;
    return covey::run(argc, argv, app);
}
