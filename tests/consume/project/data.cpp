// Runs a plan of covey::data.
#include <covey/covey.hpp>
#include <covey/data.hpp>

int main() {
    covey::peer self(covey::peer_config{});
    return self.run(covey::data::range(10).filter(covey::data::col("value") < 4).sort("value").count()) == 4 ? 0 : 1;
}
