// Records one step, and then fails in a step, or with the argument "map" in a map, without recording that.
// With "many PATH" it records 20 steps, and one more when that file exists.
#include <covey/covey.hpp>
#include <covey/durable.hpp>

#include <filesystem>
#include <stdexcept>

namespace steps {

int check(int number) {
    if (number < 0) throw std::runtime_error("a <b>negative</b> number");
    return number;
}

covey::task<int> run(covey::peer& self) {
    const auto workflow = co_await covey::durable::workflow::open();
    if (self.args().size() > 2) {
        for (int i = 0; i <= 20; ++i) {
            while (i == 20 && !std::filesystem::exists(self.args()[2])) co_await covey::schedule_after(std::chrono::milliseconds(20));
            const std::string name = std::to_string(i);
            co_await workflow.step(name, covey::fn<check>, i);
        }
        co_return 0;
    }
    co_await workflow.step("first", covey::fn<check>, 1);
    const std::vector<int> numbers{1, 2, -3};
    if (self.args().size() > 1) co_await workflow.map("all", numbers, covey::fn<check>);
    co_return co_await workflow.step("second", covey::fn<check>, -1);
}

}  // namespace steps

int main(int argc, char** argv) { return covey::run(argc, argv, steps::run); }
