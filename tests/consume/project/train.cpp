// Runs a team of covey::train.
#include <covey/covey.hpp>
#include <covey/train.hpp>

covey::task<double> count_ranks(covey::train::session& run) { co_return co_await run.total(1); }

int main() {
    covey::peer self(covey::peer_config{});
    return self.run(covey::train::run({}, covey::fn<count_ranks>)) == 1 ? 0 : 1;
}
