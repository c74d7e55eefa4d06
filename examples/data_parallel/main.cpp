// Trains a small neural network on all peers: each computes the gradient of its part of the data, and together they add them up. See --help.
#include "train.hpp"

#include <cerrno>
#include <charconv>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>

namespace {

using namespace spirals;

constexpr const char* help =
    "usage: data_parallel [--steps N] [--points N] [--kill STEP] [--grow PEERS] [--losses FILE] [-o FILE] [--gpus]\n"
    "\n"
    "Trains a neural network to tell two spirals apart, on all peers (peerd run -n 4 data_parallel). The loss of every step is the\n"
    "same to the last bit for any number of them. If one dies the others go on; more may join at any time:\n"
    "data_parallel --covey-serve --covey-join ADDRESS.\n"
    "\n"
    "  --steps N      of training (1000)\n"
    "  --points N     on both spirals (1000)\n"
    "  --kill STEP    one peer ends itself before this step with SIGKILL, so that you see it\n"
    "  --grow PEERS   the second half begins when so many take part\n"
    "  --losses FILE  write a line for each step: the loss of a point\n"
    "  -o FILE        the curve of it, an SVG picture (data_parallel.svg)\n"
    "  --gpus         compute on GPUs: the first one that each peer sees (CUDA_VISIBLE_DEVICES), which must be another one for each\n";

struct options {
    settings training;
    std::string losses;
    std::string picture = "data_parallel.svg";
    bool on_gpus = false;
};

options parse(std::span<const std::string> args) {
    options o;
    for (std::size_t i = 1; i < args.size(); i += 2) {
        const std::string& name = args[i];
        if (name == "--gpus") {
            o.on_gpus = true;
            --i;
            continue;
        }
        if (i + 1 == args.size())
            throw std::invalid_argument(name + (name.starts_with('-') ? " needs a value" : " is no option; see --help"));
        const std::string& value = args[i + 1];
        const auto number = [&](std::size_t least, std::size_t most = 10'000'000) {
            std::size_t n = 0;
            const auto [end, error] = std::from_chars(value.data(), value.data() + value.size(), n);
            if (error != std::errc{} || end != value.data() + value.size() || n < least || n > most)
                throw std::invalid_argument(name + " needs a number from " + std::to_string(least) + " to " + std::to_string(most) +
                                            ", not " + value);
            return n;
        };
        if (name == "--steps") {
            o.training.steps = number(1);
        } else if (name == "--points") {
            o.training.points = number(2, 100'000);  // sums of more are not exact; see gradient.hpp
        } else if (name == "--kill") {
            o.training.loses_one_at = number(1);
        } else if (name == "--grow") {
            o.training.grows_to = number(1);
        } else if (name == "--losses") {
            o.losses = value;
        } else if (name == "-o") {
            o.picture = value;
        } else {
            throw std::invalid_argument("unknown option " + name + "; see --help");
        }
    }
    return o;
}

void write(const std::string& path, const std::string& text) {
    std::FILE* const out = std::fopen(path.c_str(), "w");
    bool written = out != nullptr && std::fwrite(text.data(), 1, text.size(), out) == text.size();
    if (out != nullptr && std::fclose(out) != 0) written = false;
    if (!written) throw std::runtime_error(path + " cannot be written: " + std::strerror(errno));
}

covey::task<void> train_together(covey::peer& self, options o) {
    const auto begin = std::chrono::steady_clock::now();
    const std::size_t members = self.members().size();
    if (o.training.loses_one_at != 0 && members < 2) throw std::invalid_argument("--kill needs two peers: peerd run -n 2 ...");
    std::printf("%zu points, %zu steps, %zu peer%s at %s\n", o.training.points, o.training.steps, members, members == 1 ? "" : "s",
                to_string(self.address()).c_str());
    std::fflush(stdout);

    progress end;
    if (o.on_gpus) {
        end = co_await covey::run_team({.gpus = 1}, covey::fn<train_on_gpus>, o.training);
    } else {
        end = co_await covey::run_team({}, covey::fn<train>, o.training);
    }
    std::size_t right = 0;
    for (const point& p : two_spirals(o.training.points)) right += (guess(end.network.parameters(), p) > 0.5) == (p.is_second != 0);
    const std::chrono::duration<double> took = std::chrono::steady_clock::now() - begin;
    std::printf("loss %.3g at first, %.3g at last; %zu of %zu points are right; %.2f s\n", end.losses.front(), end.losses.back(), right,
                o.training.points, took.count());
    for (std::size_t i = 1; i < end.periods.size(); ++i)
        std::printf("from step %zu on %zu peers\n", end.periods[i].first_step + 1, end.periods[i].peers);

    write(o.picture, draw(end.losses, end.periods));
    std::printf("the curve is in %s\n", o.picture.c_str());
    if (o.losses.empty()) co_return;
    std::string lines;
    char line[40];
    for (const double loss : end.losses) lines.append(line, static_cast<std::size_t>(std::snprintf(line, sizeof line, "%.17g\n", loss)));
    write(o.losses, lines);
}

covey::task<int> run(covey::peer& self) {
    try {
        co_await train_together(self, parse(self.args()));
        co_return 0;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "data_parallel: %s\n", e.what());
        co_return 1;
    }
}

}  // namespace

int main(int argc, char** argv) {
    for (int i = 1; i < argc; ++i) {
        if (std::string_view(argv[i]) == "--help" || std::string_view(argv[i]) == "-h") {
            std::fputs(help, stdout);
            return 0;
        }
    }
    return covey::run(argc, argv, run);
}
