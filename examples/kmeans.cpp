// Finds the clusters of points that lie on all peers (k-means): each sums up what it has, and only the sums travel. See --help.
#include <covey/covey.hpp>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <random>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace kmeans {

struct point {
    double x = 0, y = 0;
};
double square_distance(point a, point b) { return (a.x - b.x) * (a.x - b.x) + (a.y - b.y) * (a.y - b.y); }
double distance(point a, point b) { return std::sqrt(square_distance(a, b)); }

std::size_t nearest(const std::vector<point>& centres, point to) {
    std::size_t best = 0;
    for (std::size_t i = 1; i < centres.size(); ++i) {
        if (square_distance(centres[i], to) < square_distance(centres[best], to)) best = i;
    }
    return best;
}

using points = covey::object<std::vector<point>>;

/// Makes so many points around these and keeps them. One other peer has a copy, if there is one.
covey::task<points> scatter(std::uint32_t seed, std::uint64_t n, std::vector<point> around, std::uint32_t copies) {
    std::mt19937_64 random(seed);
    std::normal_distribution<double> spread(0, 0.03);
    covey::buffer<point> all = covey::allocate<point>(n);
    for (std::size_t i = 0; i < n; ++i) {
        const point centre = around[random() % around.size()];
        all[i] = {centre.x + spread(random), centre.y + spread(random)};
    }
    co_return co_await covey::put(std::move(all), {.replicas = copies});
}

struct sum {
    point of;
    std::uint64_t count = 0;
};

struct partial_sums {
    std::vector<sum> by_centre;
    double cpu_seconds = 0;
};

double thread_cpu_seconds() {
    timespec time{};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    return static_cast<double>(time.tv_sec) + 1e-9 * static_cast<double>(time.tv_nsec);
}

/// Runs where the points are: adds up those that are nearest to each centre.
covey::task<partial_sums> add_up(points part, std::vector<point> centres) {
    const auto view = co_await part.get();
    const double begin = thread_cpu_seconds();
    std::vector<sum> sums(centres.size());
    for (const point p : *view) {
        sum& s = sums[nearest(centres, p)];
        s.of = {s.of.x + p.x, s.of.y + p.y};
        ++s.count;
    }
    co_return partial_sums{std::move(sums), thread_cpu_seconds() - begin};
}

/// A few of them, to begin with and to draw.
covey::task<std::vector<point>> sample(points part, std::uint64_t n) {
    const auto view = co_await part.get();
    std::vector<point> some;
    for (std::size_t i = 0; i < view->size(); i += std::max<std::size_t>(1, view->size() / n)) some.push_back((*view)[i]);
    co_return some;
}

}  // namespace kmeans

template struct covey::expose<kmeans::scatter>;
template struct covey::expose<kmeans::add_up>;
template struct covey::expose<kmeans::sample>;

namespace {

using namespace kmeans;

constexpr std::uint32_t parts = 8;  // whatever the number of peers, so that the result is the same

constexpr const char* help =
    "usage: kmeans [POINTS [CLUSTERS [FILE]]]\n"
    "\n"
    "Scatters POINTS (1000000) around CLUSTERS (8) places, in eight parts over all peers (peerd run -n 4 kmeans), finds these places\n"
    "again, and draws them into FILE (kmeans.svg). A peer may die meanwhile: another has a copy of its points.\n";

/// A part, and the peers that have it.
struct placed {
    points all;
    std::vector<covey::peer_id> where;
};

/// Calls f where each part is, on all at the same time.
template <class F, class... Args>
auto on_parts(const std::vector<placed>& all, F f, const Args&... args) {
    std::vector<decltype(covey::remote(f, all[0].all, args...))> calls;
    for (const placed& part : all)
        calls.push_back(covey::remote(covey::on_any_of(part.where, {.retries = 5, .idempotent = true}), f, part.all, args...));
    return covey::when_all(std::move(calls));
}

/// Each as far as can be from those before it.
std::vector<point> begin_with(const std::vector<point>& some, std::size_t clusters) {
    std::vector<point> centres{some.front()};
    while (centres.size() < clusters) {
        const auto from_centres = [&](point p) { return distance(p, centres[nearest(centres, p)]); };
        centres.push_back(*std::max_element(some.begin(), some.end(), [&](point a, point b) { return from_centres(a) < from_centres(b); }));
    }
    return centres;
}

void draw(const std::string& path, const std::vector<point>& some, const std::vector<point>& centres) {
    std::FILE* const out = std::fopen(path.c_str(), "w");
    if (out == nullptr) throw std::runtime_error(path + " cannot be written: " + std::strerror(errno));
    std::fputs("<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"-0.2 -0.2 1.4 1.4\" width=\"800\" height=\"800\">\n", out);
    for (const point p : some) {
        const std::size_t hue = nearest(centres, p) * 360 / centres.size();
        std::fprintf(out, "<circle cx=\"%.4f\" cy=\"%.4f\" r=\"0.002\" fill=\"hsl(%zu,70%%,50%%)\"/>\n", p.x, p.y, hue);
    }
    for (const point c : centres)
        std::fprintf(out, "<circle cx=\"%.4f\" cy=\"%.4f\" r=\"0.01\" fill=\"none\" stroke=\"black\" stroke-width=\"0.003\"/>\n", c.x, c.y);
    std::fputs("</svg>\n", out);
    if (std::fclose(out) != 0) throw std::runtime_error(path + " cannot be written: " + std::strerror(errno));
}

std::uint64_t number(const std::string& text, std::uint64_t largest) {
    std::uint64_t value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc{} || end != text.data() + text.size() || value == 0 || value > largest)
        throw std::invalid_argument("\"" + text + "\" is no number from 1 to " + std::to_string(largest) + "; --help tells more");
    return value;
}

covey::task<void> find_clusters(covey::peer& self) {
    const auto args = self.args();
    const std::uint64_t n = args.size() > 1 ? number(args[1], 1'000'000'000) : 1'000'000;
    const std::uint64_t clusters = args.size() > 2 ? number(args[2], 100) : 8;
    const std::string path = args.size() > 3 ? args[3] : "kmeans.svg";

    std::vector<point> hidden;  // on a spiral, so that none are close together
    for (std::uint64_t i = 0; i < clusters; ++i) {
        const double turn = 2.399963 * static_cast<double>(i),
                     r = 0.5 * std::sqrt((static_cast<double>(i) + 0.5) / static_cast<double>(clusters));
        hidden.push_back({0.5 + r * std::cos(turn), 0.5 + r * std::sin(turn)});
    }
    const std::vector<covey::member> members = self.members();
    std::vector<covey::task<points>> made;
    for (std::uint32_t i = 0; i < parts; ++i)
        made.push_back(covey::remote({.retries = 5, .idempotent = true}, scatter, i, n / parts + 1, hidden, members.size() > 1 ? 1u : 0u));
    std::vector<placed> all;
    const auto generated = co_await covey::when_all(std::move(made));
    for (const points& part : generated) {
        std::vector<covey::peer_id> where = co_await part.where();
        all.push_back({part, std::move(where)});
    }

    const auto begin = std::chrono::steady_clock::now();
    std::vector<point> some;
    const auto samples = co_await on_parts(all, sample, std::uint64_t{500});
    for (const std::vector<point>& each : samples) some.insert(some.end(), each.begin(), each.end());
    std::vector<point> centres = begin_with(some, clusters);
    int steps = 0;
    double cpu_seconds = 0;  // which one worker would need
    for (double moved = 1; moved > 1e-6 && steps < 100; ++steps) {
        std::vector<sum> sums(clusters);
        const auto results = co_await on_parts(all, add_up, centres);
        for (const partial_sums& result : results) {
            const std::vector<sum>& part = result.by_centre;
            cpu_seconds += result.cpu_seconds;
            for (std::size_t i = 0; i < clusters; ++i) {
                sums[i].of = {sums[i].of.x + part[i].of.x, sums[i].of.y + part[i].of.y};
                sums[i].count += part[i].count;
            }
        }
        moved = 0;
        for (std::size_t i = 0; i < clusters; ++i) {
            if (sums[i].count == 0) continue;
            const auto count = static_cast<double>(sums[i].count);
            const point next{sums[i].of.x / count, sums[i].of.y / count};
            moved = std::max(moved, distance(next, centres[i]));
            centres[i] = next;
        }
    }
    const double seconds = std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count();
    draw(path, some, centres);

    double off = 0;
    for (const point p : hidden) off = std::max(off, distance(p, centres[nearest(centres, p)]));
    std::printf("%llu clusters on %zu peers after %d steps in %.2f s, a speed-up of %.1f, none more than %.4f from its place: %s\n",
                static_cast<unsigned long long>(clusters), members.size(), steps, seconds, cpu_seconds / seconds, off, path.c_str());
    for (const point c : centres) std::printf("  %.9f %.9f\n", c.x, c.y);
}

covey::task<int> run(covey::peer& self) {
    try {
        co_await find_clusters(self);
        co_return 0;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "kmeans: %s\n", e.what());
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
