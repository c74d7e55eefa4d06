// Writes to a dictionary of covey::durable, and reads it back.
#include <covey/covey.hpp>
#include <covey/durable.hpp>

#include <filesystem>

int main(int, char** argv) {
    const std::string location = std::string(argv[0]) + ".state";
    std::filesystem::remove_all(location);
    covey::peer self(covey::peer_config{});
    const auto squares = self.run(covey::durable::dict<int, int>::open("squares", {.location = location}));
    self.run(squares.put(3, 9));
    return self.run(squares.get(3)) == 9 ? 0 : 1;
}
