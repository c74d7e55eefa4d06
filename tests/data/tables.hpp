// Generated tables and queries, for the tests and benchmarks that compare with DuckDB.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data.hpp>

#include <cstdint>
#include <string>

namespace covey_test_tables {

namespace data = covey::data;

struct order {
    std::int64_t id = 0;
    std::int64_t customer = 0;
    std::int32_t product = 0;
    std::int32_t quantity = 0;
    double price = 0;
};

struct customer {
    std::int64_t customer = 0;
    std::string name;
};

/// There is a customer for every twenty orders, and a few orders have an unknown one. `skew_percent` of them have one customer and product.
inline data::dataset<order> orders(std::int64_t rows, std::uint64_t skew_percent = 0) {
    return data::range(rows).map([rows, skew_percent](std::int64_t id) {
        const std::uint64_t a = covey::mix64(static_cast<std::uint64_t>(id));
        const std::uint64_t b = covey::mix64(a);
        order made{id, static_cast<std::int64_t>(a >> 1) % (rows / 19 + 1), static_cast<std::int32_t>(b % 10'000),
                   static_cast<std::int32_t>((b >> 16) % 50), static_cast<double>((b >> 32) % 40'000) / 4};  // sums of quarters are exact
        if (covey::mix64(b) % 100 < skew_percent) made.customer = made.product = 1;
        return made;
    });
}

inline data::dataset<customer> customers(std::int64_t order_rows) {
    return data::range(order_rows / 20).map([](std::int64_t id) { return customer{id, "customer " + std::to_string(id)}; });
}

inline data::dataset<> group_query(const data::dataset<>& all) {
    return all.filter(data::col("quantity") < 25).group_by("product").aggregate(data::count(), data::sum("price"), data::max("quantity"));
}

}  // namespace covey_test_tables
