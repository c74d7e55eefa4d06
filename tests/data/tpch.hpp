// Nine TPC-H queries, for covey and as SQL, and tables with the benchmark's columns and decimal types. The rows are not dbgen's.
#pragma once

#include <covey/data.hpp>

#include <array>
#include <chrono>
#include <set>
#include <string>
#include <vector>

namespace covey_test_tpch {

namespace data = covey::data;
using data::col;
using data::descending;
using data::if_else;
using data::sum;
using on = data::join_key;

inline constexpr const char* tables = R"(
CREATE MACRO pick(i, salt, n) AS (hash(i * 31 + salt) % (n)::UBIGINT)::INTEGER;
CREATE MACRO word(i, salt, words) AS CASE pick(i, salt, len(words)) WHEN 0 THEN words[1] WHEN 1 THEN words[2] WHEN 2 THEN words[3]
    WHEN 3 THEN words[4] WHEN 4 THEN words[5] ELSE words[6] END;
CREATE MACRO cents(n) AS ((n)::INTEGER * 0.01)::DECIMAL(15, 2);
CREATE TABLE region AS SELECT i::INTEGER r_regionkey, ['ASIA', 'EUROPE'][i + 1] r_name FROM range(2) t(i);
CREATE TABLE nation AS SELECT i::INTEGER n_nationkey, 'nation ' || i n_name, (i % 2)::INTEGER n_regionkey FROM range(6) t(i);
CREATE TABLE supplier AS SELECT i s_suppkey, pick(i, 1, 6) s_nationkey FROM range(scaled(50)) t(i);
CREATE TABLE customer AS SELECT i c_custkey, 'customer ' || i c_name, 'street ' || i c_address, pick(i, 2, 6) c_nationkey,
    'phone ' || i c_phone, cents(pick(i, 3, 1000000) - 99999) c_acctbal, word(i, 4, ['BUILDING', 'MACHINERY']) c_mktsegment,
    'comment ' || i c_comment FROM range(scaled(300)) t(i);
CREATE TABLE part AS SELECT i p_partkey, word(i, 5, ['Brand#12', 'Brand#23', 'Brand#34']) p_brand,
    word(i, 6, ['PROMO PLATED TIN', 'SMALL PROMO', 'LARGE BRUSHED STEEL']) p_type, 1 + pick(i, 7, 20) p_size,
    word(i, 8, ['SM CASE', 'SM BOX', 'MED BAG', 'MED PKG', 'LG PACK', 'JUMBO JAR']) p_container FROM range(scaled(400)) t(i);
CREATE TABLE orders AS SELECT i o_orderkey, pick(i, 9, scaled(300))::BIGINT o_custkey, cents(pick(i, 10, 50000000)) o_totalprice,
    DATE '1993-01-01' + pick(i, 11, 2100) o_orderdate, word(i, 12, ['1-URGENT', '2-HIGH', '5-LOW']) o_orderpriority,
    0 o_shippriority FROM range(scaled(3000)) t(i);
CREATE TABLE lineitem AS SELECT o_orderkey l_orderkey, pick(i, 13, scaled(400))::BIGINT l_partkey, pick(i, 14, scaled(50))::BIGINT l_suppkey,
    cents(100 + 100 * pick(i, 15, 50)) l_quantity, cents(pick(i, 16, 10000000)) l_extendedprice, cents(pick(i, 17, 11)) l_discount,
    cents(pick(i, 18, 9)) l_tax, word(i, 19, ['A', 'N', 'R']) l_returnflag, word(i, 20, ['F', 'O']) l_linestatus,
    o_orderdate + pick(i, 21, 121) l_shipdate, o_orderdate + 30 + pick(i, 22, 60) l_commitdate,
    l_shipdate + 1 + pick(i, 23, 30) l_receiptdate, word(i, 24, ['DELIVER IN PERSON', 'NONE']) l_shipinstruct,
    word(i, 25, ['MAIL', 'SHIP', 'AIR', 'AIR REG']) l_shipmode FROM range(scaled(15000)) t(i) JOIN orders ON o_orderkey = pick(i, 26, scaled(3000));
)";

struct query {
    data::dataset<> plan;
    std::string sql;
    std::set<std::string> rounded{};
};

inline constexpr std::array table_names{"region", "nation", "supplier", "customer", "part", "orders", "lineitem"};

/// Returns a script that makes the tables, with 15,000 line items for each unit of `scale`, and writes them to a folder.
inline std::string generate(const std::string& folder, std::int64_t scale, std::int64_t group_rows) {
    std::string script = "CREATE MACRO scaled(n) AS n * " + std::to_string(scale) + ";" + tables;
    for (const char* name : table_names) {
        script += std::string("COPY ") + name + " TO '" + folder + "/" + name + ".parquet' (ROW_GROUP_SIZE " + std::to_string(group_rows) +
                  ");\n";
    }
    return script;
}

inline std::vector<query> queries(const std::string& folder) {
    const auto table = [&folder](const std::string& name) { return data::read_parquet(folder + "/" + name + ".parquet"); };
    const auto lineitem = table("lineitem");
    const auto orders = table("orders");
    const auto customer = table("customer");
    const auto net = col("l_extendedprice") * (1 - col("l_discount"));
    const auto sales = lineitem.join(orders, on("l_orderkey", "o_orderkey"));
    const auto sales_to = sales.join(customer, on("o_custkey", "c_custkey"));
    const auto sales_of = lineitem.join(table("part"), on("l_partkey", "p_partkey"));
    const auto within = [](const char* column, const char* first, int months) {
        return col(column) >= first && col(column) < data::expression(first).add_months(months);
    };
    const auto is_urgent = col("o_orderpriority").is_in({"1-URGENT", "2-HIGH"});
    const auto offer = [](const char* brand, const std::vector<std::string>& containers, int quantity, int size) {
        return col("p_brand") == brand && col("p_container").is_in(containers) && col("l_quantity").between(quantity, quantity + 10) &&
               col("p_size").between(1, size);
    };
    const auto large_orders = lineitem.group_by("l_orderkey").aggregate(sum("l_quantity")).filter(col("sum_l_quantity") > 300);

    std::vector<query> all;
    all.push_back({lineitem.filter(col("l_shipdate") <= data::expression("1998-12-01").cast("date") - std::chrono::days(90))
                       .with_column("net", net)
                       .with_column("charge", col("net") * (1 + col("l_tax")))
                       .group_by("l_returnflag", "l_linestatus")
                       .aggregate(sum("l_quantity"), sum("l_extendedprice"), sum("net"), sum("charge"), data::mean("l_quantity").as("q"),
                                  data::mean("l_extendedprice").as("p"), data::mean("l_discount").as("d"), data::count())
                       .sort("l_returnflag", "l_linestatus"),
                   R"(SELECT l_returnflag, l_linestatus, sum(l_quantity) sum_l_quantity, sum(l_extendedprice) sum_l_extendedprice,
                   sum(l_extendedprice * (1 - l_discount)) sum_net, sum(l_extendedprice * (1 - l_discount) * (1 + l_tax)) sum_charge,
                   avg(l_quantity) q, avg(l_extendedprice) p, avg(l_discount) d, count(*) count FROM lineitem
                   WHERE l_shipdate <= DATE '1998-12-01' - INTERVAL 90 DAY GROUP BY ALL ORDER BY 1, 2 -- Q1)",
                   {"q", "p", "d"}});
    all.push_back(
        {sales_to.filter(col("c_mktsegment") == "BUILDING" && col("o_orderdate") < "1995-03-15" && col("l_shipdate") > "1995-03-15")
             .with_column("net", net)
             .group_by("l_orderkey", "o_orderdate", "o_shippriority")
             .aggregate(sum("net").as("revenue"))
             .sort(descending("revenue"), "o_orderdate")
             .limit(10),
         R"(SELECT l_orderkey, o_orderdate, o_shippriority, sum(l_extendedprice * (1 - l_discount)) revenue
                   FROM customer, orders, lineitem WHERE c_mktsegment = 'BUILDING' AND c_custkey = o_custkey AND l_orderkey = o_orderkey
                   AND o_orderdate < '1995-03-15' AND l_shipdate > '1995-03-15' GROUP BY ALL ORDER BY revenue DESC, o_orderdate LIMIT 10 -- Q3)"});
    all.push_back(
        {sales_to.join(table("supplier"), on("l_suppkey", "s_suppkey"), on("c_nationkey", "s_nationkey"))
             .join(table("nation"), on("c_nationkey", "n_nationkey"))
             .join(table("region"), on("n_regionkey", "r_regionkey"))
             .filter(col("r_name") == "ASIA" && within("o_orderdate", "1994-01-01", 12))
             .with_column("net", net)
             .group_by("n_name")
             .aggregate(sum("net").as("revenue"))
             .sort(descending("revenue")),
         R"(SELECT n_name, sum(l_extendedprice * (1 - l_discount)) revenue FROM customer, orders, lineitem, supplier, nation, region
                   WHERE c_custkey = o_custkey AND l_orderkey = o_orderkey AND l_suppkey = s_suppkey AND c_nationkey = s_nationkey
                   AND s_nationkey = n_nationkey AND n_regionkey = r_regionkey AND r_name = 'ASIA' AND year(o_orderdate) = 1994
                   GROUP BY ALL ORDER BY revenue DESC -- Q5)"});
    all.push_back(
        {lineitem.filter(within("l_shipdate", "1994-01-01", 12) && col("l_discount").between(0.05, 0.07) && col("l_quantity") < 24)
             .with_column("saved", col("l_extendedprice") * col("l_discount"))
             .aggregate(sum("saved").as("revenue")),
         R"(SELECT sum(l_extendedprice * l_discount) revenue FROM lineitem
                   WHERE year(l_shipdate) = 1994 AND l_discount BETWEEN 0.05 AND 0.07 AND l_quantity < 24 -- Q6)"});
    all.push_back({sales_to.join(table("nation"), on("c_nationkey", "n_nationkey"))
                       .filter(within("o_orderdate", "1993-10-01", 3) && col("l_returnflag") == "R")
                       .with_column("net", net)
                       .group_by("o_custkey", "c_name", "c_acctbal", "c_phone", "n_name", "c_address", "c_comment")
                       .aggregate(sum("net").as("revenue"))
                       .sort(descending("revenue"))
                       .limit(20),
                   R"(SELECT o_custkey, c_name, c_acctbal, c_phone, n_name, c_address, c_comment,
                   sum(l_extendedprice * (1 - l_discount)) revenue FROM customer, orders, lineitem, nation
                   WHERE c_custkey = o_custkey AND l_orderkey = o_orderkey AND o_orderdate >= '1993-10-01' AND o_orderdate < '1994-01-01'
                   AND l_returnflag = 'R' AND c_nationkey = n_nationkey GROUP BY ALL ORDER BY revenue DESC LIMIT 20 -- Q10)"});
    all.push_back({sales
                       .filter(col("l_shipmode").is_in({"MAIL", "SHIP"}) && col("l_commitdate") < col("l_receiptdate") &&
                               col("l_shipdate") < col("l_commitdate") && within("l_receiptdate", "1994-01-01", 12))
                       .with_column("high", if_else(is_urgent, 1, 0))
                       .with_column("low", if_else(is_urgent, 0, 1))
                       .group_by("l_shipmode")
                       .aggregate(sum("high"), sum("low"))
                       .sort("l_shipmode"),
                   R"(SELECT l_shipmode, count_if(o_orderpriority IN ('1-URGENT', '2-HIGH'))::BIGINT sum_high,
                   count_if(o_orderpriority NOT IN ('1-URGENT', '2-HIGH'))::BIGINT sum_low FROM orders, lineitem
                   WHERE o_orderkey = l_orderkey AND l_shipmode IN ('MAIL', 'SHIP') AND l_commitdate < l_receiptdate
                   AND l_shipdate < l_commitdate AND year(l_receiptdate) = 1994 GROUP BY ALL ORDER BY 1 -- Q12)"});
    all.push_back({sales_of.filter(within("l_shipdate", "1995-09-01", 1))
                       .with_column("net", net)
                       .with_column("promo", if_else(col("p_type").like("PROMO%"), net, 0))
                       .aggregate(sum("promo"), sum("net"))
                       .with_column("promo_revenue", 100.0 * col("sum_promo") / col("sum_net"))
                       .select("promo_revenue"),
                   R"(SELECT 100.00 * sum(CASE WHEN p_type LIKE 'PROMO%' THEN l_extendedprice * (1 - l_discount) ELSE 0 END)
                   / sum(l_extendedprice * (1 - l_discount)) promo_revenue FROM lineitem, part
                   WHERE l_partkey = p_partkey AND l_shipdate >= '1995-09-01' AND l_shipdate < '1995-10-01' -- Q14)",
                   {"promo_revenue"}});
    all.push_back({sales_to.join(large_orders, data::join_kind::semi, "l_orderkey")
                       .group_by("c_name", "o_custkey", "l_orderkey", "o_orderdate", "o_totalprice")
                       .aggregate(sum("l_quantity"))
                       .sort(descending("o_totalprice"), "o_orderdate")
                       .limit(100),
                   R"(SELECT c_name, o_custkey, l_orderkey, o_orderdate, o_totalprice, sum(l_quantity) sum_l_quantity
                   FROM customer, orders, lineitem WHERE c_custkey = o_custkey AND o_orderkey = l_orderkey
                   AND o_orderkey IN (SELECT l_orderkey FROM lineitem GROUP BY ALL HAVING sum(l_quantity) > 300)
                   GROUP BY ALL ORDER BY o_totalprice DESC, o_orderdate LIMIT 100 -- Q18)"});
    all.push_back({sales_of
                       .filter(col("l_shipmode").is_in({"AIR", "AIR REG"}) && col("l_shipinstruct") == "DELIVER IN PERSON" &&
                               (offer("Brand#12", {"SM CASE", "SM BOX"}, 1, 5) || offer("Brand#23", {"MED BAG", "MED PKG"}, 10, 10) ||
                                offer("Brand#34", {"LG CASE", "LG PACK"}, 20, 15)))
                       .with_column("net", net)
                       .aggregate(sum("net").as("revenue")),
                   R"(SELECT sum(l_extendedprice * (1 - l_discount)) revenue FROM lineitem, part
                   WHERE p_partkey = l_partkey AND l_shipmode IN ('AIR', 'AIR REG') AND l_shipinstruct = 'DELIVER IN PERSON' AND (
                   p_brand = 'Brand#12' AND p_container IN ('SM CASE', 'SM BOX') AND l_quantity BETWEEN 1 AND 11 AND p_size <= 5 OR
                   p_brand = 'Brand#23' AND p_container IN ('MED BAG', 'MED PKG') AND l_quantity BETWEEN 10 AND 20 AND p_size <= 10 OR
                   p_brand = 'Brand#34' AND p_container IN ('LG CASE', 'LG PACK') AND l_quantity BETWEEN 20 AND 30 AND p_size <= 15) -- Q19)"});
    return all;
}

}  // namespace covey_test_tpch
