// Waits for a second peer, and opens each kind of durable data at each location: durable_opener LOCATION...
#include <covey/durable.hpp>
#include <covey/run.hpp>

#include <cstdio>

namespace {

namespace durable = covey::durable;

template <class T>
covey::task<void> report(covey::task<T> opening, const char* end) {
    try {
        co_await std::move(opening);
        std::printf("opened%s", end);
    } catch (const covey::storage::storage_error& refusal) {
        std::printf("refused%s", end);
        static_cast<void>(std::fprintf(stderr, "%s\n", refusal.what()));
    }
}

covey::task<void> start(covey::peer& self) {
    co_await self.wait_for_members(2, std::chrono::seconds(60));
    for (const std::string& location : self.args().subspan(1)) {
        const durable::open_options options{.location = location}, own{.location = location, .allow_unshared = true};
        co_await report(durable::workflow::open(options), " ");
        co_await report(durable::state<int>::open("state", options), " ");
        co_await report(durable::dict<int, int>::open("dict", options), " ");
        co_await report(durable::queue<int>::open("queue", options), " ");
        co_await report(durable::volume::mount("volume", {.location = location}), " ");
        co_await report(durable::volume::mount("own", {.location = location, .allow_unshared = true}), " ");
        co_await report(durable::state<int>::open("own", own), "\n");
    }
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, start); }
