// Prints how close each line of its input is in meaning to a query. The model runs in Python (encoder.py), and the rest in C++:
//   cd examples/python && python_pipeline "a pet" < lines.txt
//   peerd run --address 10.0.0.1 --isolate --working-dir . python_pipeline "a pet" < lines.txt
#include <covey/covey.hpp>
#include <covey/python.hpp>

#include <cstdio>
#include <iostream>
#include <numeric>

namespace python = covey::python;

std::vector<std::string> read_batch() {
    std::vector<std::string> lines;
    for (std::string line; lines.size() < 64 && std::getline(std::cin, line);) lines.push_back(line);
    return lines;
}

covey::task<int> pipeline(covey::peer& self) {
    if (self.args().size() < 2) {
        std::fputs("usage: python_pipeline QUERY [MODEL] < LINES\n", stderr);
        co_return 2;
    }
    const std::vector<std::string> query{self.args()[1]};
    const std::string name = self.args().size() > 2 ? self.args()[2] : "Xenova/all-MiniLM-L6-v2";

    // [actor]
    const python::actor model = co_await python::spawn_actor({.restarts = 3}, "encoder.Encoder", name);
    const python::array<float> wanted = co_await model.call<python::array<float>>("embed", query);
    // [/actor]
    for (covey::peer_id host;;) {
        const std::vector<std::string> lines = co_await covey::blocking(read_batch);
        if (lines.empty()) co_return 0;
        const python::array<float> vectors = co_await model.call<python::array<float>>("embed", lines);
        for (std::size_t i = 0; i < lines.size(); ++i) {
            const float score = std::inner_product(wanted.begin(), wanted.end(), &vectors[i * wanted.size()], 0.0F);
            std::printf("%.6f %s\n", static_cast<double>(score), lines[i].c_str());
        }
        std::fflush(stdout);
        if (const std::optional<covey::member> now = self.find(model.where()); now && std::exchange(host, now->id()) != now->id())
            std::fprintf(stderr, "the model runs at %s\n", to_string(now->address()).c_str());
    }
}

int main(int argc, char** argv) { return covey::run(argc, argv, pipeline); }
