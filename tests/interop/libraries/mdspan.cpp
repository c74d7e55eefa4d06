#include <interop/support.hpp>

#include <covey/core/random.hpp>
#include <covey/mdspan.hpp>

#include <group/ranks.hpp>

#include <numeric>

namespace covey_test_interop {

using covey_test_group_model::require;
using cube = std::dextents<std::size_t, 3>;

/// Lists the extents, and then the elements by their indices.
template <class View>
std::vector<int> listed(View all) {
    std::vector<int> list{static_cast<int>(all.extent(0)), static_cast<int>(all.extent(1)), static_cast<int>(all.extent(2))};
    for (std::size_t i = 0; i < all.extent(0); ++i) {
        for (std::size_t j = 0; j < all.extent(1); ++j) {
            for (std::size_t k = 0; k < all.extent(2); ++k) list.push_back(all[i, j, k]);
        }
    }
    return list;
}

std::vector<int> counting(std::size_t count) {
    std::vector<int> all(count);
    std::iota(all.begin(), all.end(), 0);
    return all;
}

using three_columns = std::mdspan<const int, std::extents<int, std::dynamic_extent, 3>>;
int corner(const three_columns& all) { return all[all.extent(0) - 1, 2]; }
int plus_corner(int x, three_columns all) { return x + corner(all); }
struct corner_reader {
    int read(three_columns all) const { return corner(all) + offset; }
    int offset = 0;
};

TEST_CASE("an mdspan of any layout arrives with its shape and elements", "[interop][mdspan]") {
    two_peers mesh;
    random_source random(covey_test_group_model::chosen_seed());
    const auto check = [&mesh](auto argument) {
        for (const call_options& where : {on(mesh.id(0)), mesh.other()}) {
            CHECK(mesh.self().run(remote(where, fn<listed<std::mdspan<const int, cube>>>, argument)) == listed(argument));
            CHECK(mesh.self().run(remote(where, fn<listed<std::mdspan<const int, cube, std::layout_left>>>, argument)) == listed(argument));
            CHECK(mesh.self().run(remote(where, fn<listed<std::mdspan<const int, cube, std::layout_stride>>>, argument)) ==
                  listed(argument));
        }
    };
    for (int i = 0; i < 20; ++i) {
        const std::size_t a = i == 0 ? 400 : random.below(5), b = 1 + random.below(4), c = i == 0 ? 60 : random.below(7);
        std::vector<int> all = counting(a * b * c), wide = counting(4 * a * b * (c + 1));
        check(as_mdspan(all, a, b, c));
        check(as_mdspan<std::layout_left>(all, a, b, c));
        check(std::mdspan(wide.data(), std::layout_stride::mapping(cube(a, b, c), std::array<std::size_t, 3>{4 * b * (c + 1), 2, 2 * b})));
    }
}

TEST_CASE("an mdspan is copied at the call, for functions, actors, maps and dataflow", "[interop][mdspan]") {
    two_peers mesh;
    std::vector<int> all = counting(6);
    const auto matrix = as_mdspan(all, 2, 3);
    const auto reader = mesh.self().run(spawn_actor<corner_reader>({.target = mesh.id(1)}));
    const object<int> ten = mesh.self().run(put(10));
    task<int> call = remote(mesh.other(), fn<corner>, matrix), method = reader.call<&corner_reader::read>(matrix);
    task<int> flow = remote(mesh.other(), fn<plus_corner>, ten, matrix);
    CHECK(mesh.self().run(map(std::vector{1, 2}, fn<plus_corner>, matrix)) == std::vector{6, 7});
    all[5] = -1;
    const std::array results{mesh.self().run(std::move(call)), mesh.self().run(std::move(method)), mesh.self().run(std::move(flow))};
    CHECK(results == std::array{5, 5, 15});
}

TEST_CASE("a shape that does not fit is refused, by the caller and by the decoder", "[interop][mdspan]") {
    std::vector<int> all = counting(6);
    CHECK_THROWS_WITH(remote(fn<corner>, as_mdspan(all, 3, 2)), Catch::Contains("[3 x 2]") && Catch::Contains("[? x 3]"));
    CHECK_THROWS_WITH(as_mdspan(all, 4, 2), Catch::Contains("[4 x 2] does not have 6 elements"));
    CHECK_THROWS_AS(as_mdspan(all, -2, -3), error);
    CHECK_THROWS_AS(as_mdspan(all, (std::size_t{1} << 63) + 3, 2), error);

    using held = wire::held_view<three_columns>;
    byte_buffer right;
    wire::encode(right, held(as_mdspan(all, 2, 3)));
    random_source random(covey_test_group_model::chosen_seed());
    for (int i = 0; i < 2000; ++i) {
        std::vector<std::byte> changed(right.data(), right.data() + right.size());
        for (int n = 0; n < 2; ++n) changed[random.below(4)] = static_cast<std::byte>(random.below(i % 2 == 0 ? 8 : 256));
        try {
            held decoded = wire::decode<held>(bytes_view(changed));
            REQUIRE(decoded.keep_view().size() == decoded.view().size());
        } catch (const error& e) {
            REQUIRE(e.code() == errc::bad_message);
        }
    }
}

// [mdspan]
int trace(std::mdspan<const int, std::extents<int, 2, 2>> m) { return m[0, 0] + m[1, 1]; }

covey::task<int> trace_of(covey::object<std::vector<int>> stored) {
    const auto view = co_await stored.get();
    co_return co_await covey::remote(covey::fn<trace>, covey::as_mdspan(view, 2, 2));
}
// [/mdspan]

TEST_CASE("an object is viewed as an mdspan where it lies", "[interop][mdspan]") {
    two_peers mesh;
    const auto stored = mesh.self().run(put(counting(6)));
    const auto view = mesh.self().run(stored.get());
    const auto matrix = as_mdspan(view, 2, 3);
    CHECK((matrix.data_handle() == view->data() && matrix[1, 0] == 3));
    CHECK_THROWS_AS(mesh.self().run(trace_of(stored)), error);
    CHECK(mesh.self().run(trace_of(mesh.self().run(put(counting(4))))) == 3);
}

task<void> use_mdspans(cpu_group* g) {
    std::vector<int> all = counting(24), gathered(48);
    auto mine = as_mdspan(all, 2, 3, 4);
    co_await g->all_reduce(mine, sum);
    co_await g->broadcast(mine);
    require(mine[1, 2, 3] == 46, "the sum");
    co_await g->gather(as_mdspan(all, 2, 3, 4), as_mdspan(gathered, 4, 3, 4));
    require(g->rank() != 0 || gathered[47] == 46, "the gathered parts");

    // Column 1 of a 4 x 6 matrix goes to column 0 of the other rank's.
    const std::layout_stride::mapping column(std::dextents<int, 1>(4), std::array{6});
    co_await g->exchange(std::mdspan(&all[1], column), 1 - g->rank(), std::mdspan(all.data(), column), 1 - g->rank());
    require(all[18] == 38 && all[17] == 34, "the column");
}

task<void> disagree(cpu_group* g, int how) {
    std::vector<int> all = counting(24);
    const bool errs = g->rank() == 1;
    const std::layout_stride::mapping gaps(std::dextents<int, 2>(2, 3), std::array{12, errs ? 2 : 1});
    task<void> call;
    if (how == 0) call = g->all_reduce(errs ? as_mdspan(all, 6, 4) : as_mdspan(all, 4, 6), sum);
    if (how == 1) call = g->all_reduce(errs ? as_mdspan(all, 2, 4, 3) : as_mdspan(all, 2, 3, 4), sum);
    if (how == 2) call = errs ? g->all_reduce(as_mdspan<std::layout_left>(all, 4, 6), sum) : g->all_reduce(as_mdspan(all, 6, 4), sum);
    if (how == 3) call = g->all_reduce(std::mdspan(all.data(), gaps), sum);
    co_await std::move(call);
}

TEST_CASE("an mdspan is a buffer of collectives and messages, whose shape the ranks compare", "[interop][mdspan]") {
    covey_test_group_model::ranks two(2, covey_test_group_model::layout::memory);
    two.check(&use_mdspans);
    const std::array causes{"row-major matrix of 4 columns", "inner extents", "column-major matrix of 4 rows", "not contiguous"};
    for (std::size_t how = 0; how < causes.size(); ++how) {
        for (const std::string& each : two.run([how](cpu_group* g) { return disagree(g, static_cast<int>(how)); }))
            CHECK_THAT(each, Catch::Contains(causes[how]));
    }
}

}  // namespace covey_test_interop
