// Records one step, and then fails in a step, or with the argument "map" in a map, without recording that.
#include <covey/covey.hpp>
#include <covey/durable.hpp>

#include <stdexcept>

namespace steps {

int check(int number) {
    if (number < 0) throw std::runtime_error("a <b>negative</b> number");
    return number;
}

covey::task<int> run(covey::peer& self) {
    const auto workflow = co_await covey::durable::workflow::open();
    co_await workflow.step("first", covey::fn<check>, 1);
    const std::vector<int> numbers{1, 2, -3};
    if (self.args().size() > 1) co_await workflow.map("all", numbers, covey::fn<check>);
    co_return co_await workflow.step("second", covey::fn<check>, -1);
}

}  // namespace steps

int main(int argc, char** argv) { return covey::run(argc, argv, steps::run); }
