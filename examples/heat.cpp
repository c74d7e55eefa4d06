// Solves the heat equation on a grid of tiles, and goes on when a peer dies or joins. Writes the result to heat.ppm.
//   heat [TILE_SIDE [STEPS [STEPS_PER_COMMIT]]] [--kill] [--durable]
#include <covey/covey.hpp>
#include <covey/durable/team.hpp>

#include <algorithm>
#include <cmath>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <map>
#include <vector>

namespace heat {

constexpr std::size_t across = 4, tile_count = across * across;
struct problem {
    std::size_t side = 64, steps = 800, steps_per_commit = 200;
    bool kills = false;
};
using tile = std::vector<double>;  // the rows of a square, with a border of one cell
using tiles = std::map<std::size_t, tile>;
using owners = std::map<std::size_t, std::size_t>;

/// Returns a square of a plate that is `width` cells wide. The plate starts with a hot ring around a hot bar, and its edges stay cold.
tile initial(std::size_t width, std::size_t top, std::size_t left, std::size_t side) {
    tile cells((side + 2) * (side + 2));
    for (std::size_t i = 0; i < side * side; ++i) {
        const std::size_t row = top + i / side, column = left + i % side;
        const double x = double(column) / double(width) - 0.5, y = double(row) / double(width) - 0.5;
        const bool is_hot = std::abs(std::hypot(x, y) - 0.35) < 0.05 || (std::abs(x) < 0.15 && std::abs(y) < 0.06);
        cells[(i / side + 1) * (side + 2) + i % side + 1] = is_hot ? 1 : 0;
    }
    return cells;
}

void relax(tile& cells, tile& next, std::size_t side) {
    const std::size_t row = side + 2;
    next = cells;
    for (std::size_t y = 1; y <= side; ++y) {
        for (std::size_t i = y * row + 1; i <= y * row + side; ++i)
            next[i] = (4 * cells[i] + cells[i - 1] + cells[i + 1] + cells[i - row] + cells[i + row]) / 8;
    }
    cells.swap(next);
}

// [borders]
/// Sends the edges of each tile to the borders of its four neighbours. A tag names the receiving tile and its side.
covey::task<void> exchange(const covey::cpu_group* group, tiles* mine, const owners* owner, std::size_t side) {
    const std::size_t row = side + 2;
    const std::size_t edge[] = {row + 1, side * row + 1, row + 1, row + side}, border[] = {1, (side + 1) * row + 1, row, 2 * row - 1};
    for (const bool sends : {true, false}) {
        for (auto& [key, cells] : *mine) {
            const bool has[] = {key >= across, key + across < tile_count, key % across > 0, key % across < across - 1};
            const std::size_t neighbour[] = {key - across, key + across, key - 1, key + 1};  // up, down, left, right
            for (std::size_t d = 0; d < 4; ++d) {
                if (!has[d]) continue;
                const std::size_t rank = owner->at(neighbour[d]), stride = d < 2 ? 1 : row;
                if (sends) co_await group->send(covey::strided(&cells[edge[d]], side, stride), rank, 4 * neighbour[d] + (d ^ 1));
                if (!sends) co_await group->receive(covey::strided(&cells[border[d]], side, stride), rank, 4 * key + d);
            }
        }
    }
}
// [/borders]

// [solve]
covey::task<tiles> solve(covey::team& team, problem p) {
    std::size_t step = 0;
    tiles mine;
    co_await team.restore(step);
    owners owner = co_await team.restore_shards(mine);
    std::vector<std::size_t> keys;
    for (std::size_t key = 0; key < tile_count; ++key) {
        keys.push_back(key);
        if (step == 0) owner[key] = key * team.size() / tile_count;
        if (step == 0 && owner[key] == team.rank())
            mine[key] = initial(across * p.side, key / across * p.side, key % across * p.side, p.side);
    }
    const covey::cpu_group group = co_await team.join();
    if (team.rank() == 0) std::printf("%zu ranks start at step %zu\n", team.size(), step);
    const bool is_victim = p.kills && team.epoch() == 1 && team.rank() == (group.members()[0] == team.call().caller() ? 1 : 0);
    for (tile next; step < p.steps;) {
        co_await exchange(&group, &mine, &owner, p.side);
        for (auto& [key, cells] : mine) relax(cells, next, p.side);
        if (++step == p.steps * 2 / 3 && is_victim) std::raise(SIGKILL);
        if (step % p.steps_per_commit != 0 && step != p.steps) continue;
        co_await team.commit_shards(mine, step);
        if (team.rank() == 0) std::printf("step %zu\n", step);
    }
    if (team.rank() == 0) co_await team.restore_shards(mine, keys);  // all tiles, as the result
    co_return mine;
}
// [/solve]

/// Writes the picture, and returns whether every cell equals that of a serial run.
bool check_and_draw(const tiles& result, const problem& p) {
    const std::size_t width = across * p.side;
    tile serial = initial(width, 0, 0, width), next;
    for (std::size_t step = 0; step < p.steps; ++step) relax(serial, next, width);
    const double hottest = std::max(1e-300, std::ranges::max(serial));
    std::ofstream picture("heat.ppm", std::ios::binary);
    picture << "P6\n" << width << ' ' << width << "\n255\n";
    bool is_equal = true;
    for (std::size_t i = 0; i < width * width; ++i) {
        const std::size_t x = i % width, y = i / width;
        const double cell = result.at(y / p.side * across + x / p.side)[(y % p.side + 1) * (p.side + 2) + x % p.side + 1];
        is_equal = is_equal && cell == serial[(y + 1) * (width + 2) + x + 1];
        for (const int channel : {0, 1, 2}) picture.put(char(int(255 * std::clamp(3 * cell / hottest - channel, 0.0, 1.0))));
    }
    if (!picture.flush()) throw std::runtime_error("cannot write heat.ppm");
    return is_equal;
}

covey::task<int> run(covey::peer& self) {
    problem p;
    std::vector<std::string> args(self.args().begin() + 1, self.args().end());
    const bool is_durable = std::erase(args, "--durable") != 0;
    p.kills = std::erase(args, "--kill") != 0;
    std::size_t* const numbers[] = {&p.side, &p.steps, &p.steps_per_commit};
    for (std::size_t i = 0; i < args.size(); ++i) {
        if (i < 3) *numbers[i] = std::strtoul(args[i].c_str(), nullptr, 10);
        if (i < 3 && *numbers[i] != 0 && p.side <= 4096) continue;
        std::puts("usage: heat [TILE_SIDE [STEPS [STEPS_PER_COMMIT]]] [--kill] [--durable]\nA tile has at most 4096 cells on a side.");
        co_return args[i] == "--help" ? 0 : 2;
    }
    // [start]
    tiles result;
    if (is_durable) {
        result = co_await covey::durable::run_team("heat", {}, covey::fn<solve>, p);
    } else {
        result = co_await covey::run_team({}, covey::fn<solve>, p);
    }
    // [/start]
    const bool is_equal = check_and_draw(result, p);
    std::puts(is_equal ? "heat.ppm has the same bits as a serial run" : "the result DIFFERS from a serial run");
    co_return is_equal ? 0 : 1;
}

}  // namespace heat

int main(int argc, char** argv) {
    std::setvbuf(stdout, nullptr, _IOLBF, 0);  // a killed rank loses no output
    return covey::run(argc, argv, heat::run);
}
