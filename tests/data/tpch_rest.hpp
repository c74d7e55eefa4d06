// The thirteen TPC-H queries that tpch.hpp lacks, and the columns and the table that they add.
#pragma once

#include <data/tpch.hpp>

#include <map>

namespace covey_test_tpch {

/// Returns a script that follows that of `generate`.
inline std::string extend(const std::string& folder) {
    std::string script = R"(
CREATE OR REPLACE TABLE supplier AS SELECT *, 'supplier ' || s_suppkey s_name, 'road ' || s_suppkey s_address, 'phone ' || s_suppkey s_phone,
    cents(pick(s_suppkey, 30, 1000000)) s_acctbal, word(s_suppkey, 31, ['fine', 'quick', 'Customer had Complaints']) s_comment FROM supplier;
CREATE OR REPLACE TABLE part AS SELECT *, word(p_partkey, 32, ['forest green', 'dark green tan', 'red']) p_name,
    'maker ' || p_partkey % 5 p_mfgr FROM part;
CREATE OR REPLACE TABLE customer AS SELECT * REPLACE ((10 + pick(c_custkey, 33, 25)) || '-' || c_custkey AS c_phone) FROM customer;
CREATE OR REPLACE TABLE orders AS SELECT * REPLACE (o_custkey - (o_custkey % 3 = 2)::BIGINT AS o_custkey), word(o_orderkey, 34, ['F', 'O']) o_orderstatus,
    word(o_orderkey, 35, ['plain', 'very special new requests', 'requests special']) o_comment FROM orders;
CREATE TABLE partsupp AS SELECT p_partkey ps_partkey, s_suppkey ps_suppkey, pick(p_partkey * 99 + s_suppkey, 36, 60) ps_availqty,
    cents(pick(p_partkey * 99 + s_suppkey, 37, 100000)) ps_supplycost FROM part, supplier WHERE (p_partkey + s_suppkey) % 5 = 0;
)";
    for (const char* name : {"supplier", "part", "customer", "orders", "partsupp"})
        script += std::string("COPY ") + name + " TO '" + folder + "/" + name + ".parquet';\n";
    return script;
}

/// The constants that depend on the rows. By default they suit the generated ones.
struct parameters {
    std::string first_nation = "nation 1";
    std::string asian_nation = "nation 2";
    std::string third_nation = "nation 3";
    std::string stock_fraction = "0.004";
};

inline std::vector<query> other_queries(const std::string& folder, const parameters& given = {}) {
    using data::join_kind;
    const auto table = [&folder](const std::string& name) { return data::read_parquet(folder + "/" + name + ".parquet"); };
    const auto lineitem = table("lineitem");
    const auto orders = table("orders");
    const auto customer = table("customer");
    const auto part = table("part");
    const auto partsupp = table("partsupp");
    const auto nation = table("nation");
    const auto suppliers = table("supplier").join(nation, on("s_nationkey", "n_nationkey"));
    const auto net = col("l_extendedprice") * (1 - col("l_discount"));
    const auto sales = lineitem.join(orders, on("l_orderkey", "o_orderkey"));
    const auto trade = sales.join(customer, on("o_custkey", "c_custkey")).join(suppliers, on("l_suppkey", "s_suppkey"));
    const auto offers = partsupp.join(suppliers, on("ps_suppkey", "s_suppkey"));
    const auto is_late = col("l_commitdate") < col("l_receiptdate");
    std::vector<query> all;

    const auto european = offers.join(table("region").filter(col("r_name") == "EUROPE"), on("n_regionkey", "r_regionkey"));
    all.push_back(
        {european
             .join(european.group_by("ps_partkey").aggregate(data::min("ps_supplycost").as("ps_supplycost")), "ps_partkey", "ps_supplycost")
             .join(part.filter(col("p_size") == 15 && col("p_type").like("%STEEL")), on("ps_partkey", "p_partkey"))
             .select("s_acctbal", "s_name", "n_name", "ps_partkey", "p_mfgr", "s_address", "s_phone", "s_comment")
             .sort(descending("s_acctbal"), "n_name", "s_name", "ps_partkey")
             .limit(100),
         R"(SELECT s_acctbal, s_name, n_name, ps_partkey, p_mfgr, s_address, s_phone, s_comment
                   FROM part, supplier, partsupp, nation, region WHERE p_partkey = ps_partkey AND s_suppkey = ps_suppkey AND p_size = 15
                   AND p_type LIKE '%STEEL' AND s_nationkey = n_nationkey AND n_regionkey = r_regionkey AND r_name = 'EUROPE'
                   AND ps_supplycost = (SELECT min(ps_supplycost) FROM partsupp, supplier, nation, region WHERE p_partkey = ps_partkey
                   AND s_suppkey = ps_suppkey AND s_nationkey = n_nationkey AND n_regionkey = r_regionkey AND r_name = 'EUROPE')
                   ORDER BY 1 DESC, 3, 2, 4 LIMIT 100 -- Q2)"});
    all.push_back({orders.filter(col("o_orderdate") >= "1993-07-01" && col("o_orderdate") < "1993-10-01")
                       .join(lineitem.filter(is_late), join_kind::semi, on("o_orderkey", "l_orderkey"))
                       .group_by("o_orderpriority")
                       .aggregate(data::count())
                       .sort("o_orderpriority"),
                   R"(SELECT o_orderpriority, count(*) count FROM orders WHERE o_orderdate >= '1993-07-01' AND o_orderdate < '1993-10-01'
                   AND EXISTS (FROM lineitem WHERE l_orderkey = o_orderkey AND l_commitdate < l_receiptdate) GROUP BY 1 ORDER BY 1 -- Q4)"});
    const auto ships = [](const std::string& from, const std::string& to) { return col("n_name") == from && col("buyer") == to; };
    all.push_back({trade.join(nation.rename("n_name", "buyer"), on("c_nationkey", "n_nationkey"))
                       .filter((ships(given.first_nation, given.asian_nation) || ships(given.asian_nation, given.first_nation)) &&
                               col("l_shipdate").between("1995-01-01", "1996-12-31"))
                       .with_column("y", col("l_shipdate").year())
                       .with_column("net", net)
                       .group_by("n_name", "buyer", "y")
                       .aggregate(sum("net"))
                       .sort("n_name", "buyer", "y"),
                   R"(SELECT a.n_name, b.n_name buyer, year(l_shipdate) y, sum(l_extendedprice * (1 - l_discount)) sum_net
                   FROM supplier, lineitem, orders, customer, nation a, nation b WHERE s_suppkey = l_suppkey AND o_orderkey = l_orderkey
                   AND c_custkey = o_custkey AND s_nationkey = a.n_nationkey AND c_nationkey = b.n_nationkey
                   AND (a.n_name = '$first' AND b.n_name = '$asian' OR a.n_name = '$asian' AND b.n_name = '$first')
                   AND l_shipdate BETWEEN '1995-01-01' AND '1996-12-31' GROUP BY ALL ORDER BY 1, 2, 3 -- Q7)"});
    const auto asian = nation.join(table("region").filter(col("r_name") == "ASIA"), on("n_regionkey", "r_regionkey"));
    all.push_back({trade.join(asian, join_kind::semi, on("c_nationkey", "n_nationkey"))
                       .join(part, on("l_partkey", "p_partkey"))
                       .filter(col("p_type") == "LARGE BRUSHED STEEL" && col("o_orderdate").between("1995-01-01", "1996-12-31"))
                       .with_column("y", col("o_orderdate").year())
                       .with_column("net", net)
                       .with_column("own", if_else(col("n_name") == given.asian_nation, net, 0))
                       .group_by("y")
                       .aggregate(sum("own"), sum("net"))
                       .with_column("part", col("sum_own") / col("sum_net"))
                       .select("y", "part")
                       .sort("y"),
                   R"(SELECT year(o_orderdate) y, sum(CASE WHEN b.n_name = '$asian' THEN l_extendedprice * (1 - l_discount) ELSE 0 END)
                   / sum(l_extendedprice * (1 - l_discount)) part FROM part, supplier, lineitem, orders, customer, nation a, nation b, region
                   WHERE p_partkey = l_partkey AND s_suppkey = l_suppkey AND l_orderkey = o_orderkey AND o_custkey = c_custkey
                   AND c_nationkey = a.n_nationkey AND a.n_regionkey = r_regionkey AND r_name = 'ASIA' AND s_nationkey = b.n_nationkey
                   AND o_orderdate BETWEEN '1995-01-01' AND '1996-12-31' AND p_type = 'LARGE BRUSHED STEEL' GROUP BY 1 ORDER BY 1 -- Q8)",
                   {"part"}});
    all.push_back({sales.join(part.filter(col("p_name").like("%green%")), on("l_partkey", "p_partkey"))
                       .join(offers, on("l_partkey", "ps_partkey"), on("l_suppkey", "ps_suppkey"))
                       .with_column("y", col("o_orderdate").year())
                       .with_column("profit", net - col("ps_supplycost") * col("l_quantity"))
                       .group_by("n_name", "y")
                       .aggregate(sum("profit"))
                       .sort("n_name", descending("y")),
                   R"(SELECT n_name, year(o_orderdate) y, sum(l_extendedprice * (1 - l_discount) - ps_supplycost * l_quantity) sum_profit
                   FROM part, supplier, lineitem, partsupp, orders, nation WHERE s_suppkey = l_suppkey AND ps_suppkey = l_suppkey
                   AND ps_partkey = l_partkey AND p_partkey = l_partkey AND o_orderkey = l_orderkey AND s_nationkey = n_nationkey
                   AND p_name LIKE '%green%' GROUP BY ALL ORDER BY 1, 2 DESC -- Q9)"});
    const auto stock = offers.filter(col("n_name") == given.third_nation).with_column("v", col("ps_supplycost") * col("ps_availqty"));
    all.push_back({stock.group_by("ps_partkey")
                       .aggregate(sum("v"))
                       .cross_join(stock.aggregate(sum("v").as("total")))
                       .filter(col("sum_v") > col("total") * std::stod(given.stock_fraction))
                       .drop("total")
                       .sort(descending("sum_v"), "ps_partkey"),
                   R"(WITH stock AS (FROM partsupp, supplier, nation WHERE ps_suppkey = s_suppkey AND s_nationkey = n_nationkey
                   AND n_name = '$third') SELECT ps_partkey, sum(ps_supplycost * ps_availqty) sum_v FROM stock GROUP BY 1
                   HAVING sum_v > (SELECT sum(ps_supplycost * ps_availqty) * $fraction FROM stock) ORDER BY 2 DESC, 1 -- Q11)"});
    all.push_back({customer.join(orders.filter(!col("o_comment").like("%special%requests%")), join_kind::left, on("c_custkey", "o_custkey"))
                       .group_by("c_custkey")
                       .aggregate(data::count("o_orderkey").as("n"))
                       .group_by("n")
                       .aggregate(data::count())
                       .sort(descending("count"), descending("n")),
                   R"(SELECT n, count(*) count FROM (SELECT count(o_orderkey) n FROM customer LEFT JOIN orders ON c_custkey = o_custkey
                   AND o_comment NOT LIKE '%special%requests%' GROUP BY c_custkey) GROUP BY 1 ORDER BY 2 DESC, 1 DESC -- Q13)"});
    const auto revenue = lineitem.filter(col("l_shipdate") >= "1996-01-01" && col("l_shipdate") < "1996-04-01")
                             .with_column("net", net)
                             .group_by("l_suppkey")
                             .aggregate(sum("net").as("total"));
    all.push_back({table("supplier")
                       .join(revenue.join(revenue.aggregate(data::max("total").as("total")), "total"), on("s_suppkey", "l_suppkey"))
                       .select("s_suppkey", "s_name", "s_address", "s_phone", "total")
                       .sort("s_suppkey"),
                   R"(WITH revenue AS (SELECT l_suppkey, sum(l_extendedprice * (1 - l_discount)) total FROM lineitem
                   WHERE l_shipdate >= '1996-01-01' AND l_shipdate < '1996-04-01' GROUP BY 1)
                   SELECT s_suppkey, s_name, s_address, s_phone, total FROM supplier, revenue
                   WHERE s_suppkey = l_suppkey AND total = (SELECT max(total) FROM revenue) ORDER BY 1 -- Q15)"});
    all.push_back(
        {partsupp
             .join(table("supplier").filter(col("s_comment").like("%Customer%Complaints%")), join_kind::anti, on("ps_suppkey", "s_suppkey"))
             .join(part, on("ps_partkey", "p_partkey"))
             .filter(col("p_brand") != "Brand#12" && !col("p_type").like("PROMO%") && col("p_size").is_in(3, 9, 14, 19))
             .group_by("p_brand", "p_type", "p_size")
             .aggregate(data::count_distinct("ps_suppkey").as("n"))
             .sort(descending("n"), "p_brand", "p_type", "p_size"),
         R"(SELECT p_brand, p_type, p_size, count(DISTINCT ps_suppkey) n FROM partsupp, part WHERE p_partkey = ps_partkey
                   AND p_brand <> 'Brand#12' AND p_type NOT LIKE 'PROMO%' AND p_size IN (3, 9, 14, 19) AND ps_suppkey NOT IN
                   (SELECT s_suppkey FROM supplier WHERE s_comment LIKE '%Customer%Complaints%') GROUP BY ALL ORDER BY 4 DESC, 1, 2, 3 -- Q16)"});
    const auto boxed =
        lineitem.join(part.filter(col("p_brand") == "Brand#23" && col("p_container") == "MED BAG"), on("l_partkey", "p_partkey"));
    all.push_back({boxed.join(boxed.group_by("l_partkey").aggregate(data::mean("l_quantity").as("usual")), "l_partkey")
                       .filter(col("l_quantity") < 0.2 * col("usual"))
                       .aggregate(sum("l_extendedprice").as("yearly"))
                       .with_column("yearly", col("yearly") / 7.0),
                   R"(SELECT sum(l_extendedprice) / 7.0 yearly FROM lineitem, part WHERE p_partkey = l_partkey AND p_brand = 'Brand#23'
                   AND p_container = 'MED BAG' AND l_quantity < (SELECT 0.2 * avg(l_quantity) FROM lineitem WHERE l_partkey = p_partkey) -- Q17)",
                   {"yearly"}});
    const auto excess =
        partsupp.join(part.filter(col("p_name").like("forest%")), join_kind::semi, on("ps_partkey", "p_partkey"))
            .join(lineitem.filter(col("l_shipdate").year() == 1994).group_by("l_partkey", "l_suppkey").aggregate(sum("l_quantity")),
                  on("ps_partkey", "l_partkey"), on("ps_suppkey", "l_suppkey"))
            .filter(col("ps_availqty") > 0.5 * col("sum_l_quantity"));
    all.push_back({suppliers.filter(col("n_name") == given.third_nation)
                       .join(excess, join_kind::semi, on("s_suppkey", "ps_suppkey"))
                       .select("s_name", "s_address")
                       .sort("s_name"),
                   R"(SELECT s_name, s_address FROM supplier, nation WHERE s_nationkey = n_nationkey AND n_name = '$third' AND s_suppkey IN
                   (SELECT ps_suppkey FROM partsupp WHERE ps_partkey IN (SELECT p_partkey FROM part WHERE p_name LIKE 'forest%')
                   AND ps_availqty > (SELECT 0.5 * sum(l_quantity) FROM lineitem WHERE l_partkey = ps_partkey AND l_suppkey = ps_suppkey
                   AND year(l_shipdate) = 1994)) ORDER BY 1 -- Q20)"});
    const auto spread = [](const data::dataset<>& items) {
        return items.group_by("l_orderkey").aggregate(data::min("l_suppkey").as("low"), data::max("l_suppkey").as("high"));
    };
    all.push_back({sales.filter(is_late && col("o_orderstatus") == "F")
                       .join(suppliers.filter(col("n_name") == given.third_nation), on("l_suppkey", "s_suppkey"))
                       .join(spread(lineitem).filter(col("low") != col("high")), join_kind::semi, "l_orderkey")
                       .join(spread(lineitem.filter(is_late)).filter(col("low") == col("high")), join_kind::semi, "l_orderkey")
                       .group_by("s_name")
                       .aggregate(data::count())
                       .sort(descending("count"), "s_name")
                       .limit(100),
                   R"(SELECT s_name, count(*) count FROM supplier, lineitem a, orders, nation WHERE s_suppkey = a.l_suppkey
                   AND o_orderkey = a.l_orderkey AND o_orderstatus = 'F' AND a.l_receiptdate > a.l_commitdate
                   AND EXISTS (FROM lineitem b WHERE b.l_orderkey = a.l_orderkey AND b.l_suppkey <> a.l_suppkey)
                   AND NOT EXISTS (FROM lineitem c WHERE c.l_orderkey = a.l_orderkey AND c.l_suppkey <> a.l_suppkey
                   AND c.l_receiptdate > c.l_commitdate) AND s_nationkey = n_nationkey AND n_name = '$third'
                   GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 100 -- Q21)"});
    const auto coded =
        customer.with_column("code", col("c_phone").substring(1, 2)).filter(col("code").is_in("13", "31", "23", "29", "30", "18", "17"));
    all.push_back(
        {coded.cross_join(coded.filter(col("c_acctbal") > 0).aggregate(data::mean("c_acctbal").as("usual")))
             .filter(col("c_acctbal") > col("usual"))
             .join(orders, join_kind::anti, on("c_custkey", "o_custkey"))
             .group_by("code")
             .aggregate(data::count(), sum("c_acctbal"))
             .sort("code"),
         R"(WITH coded AS (SELECT *, substring(c_phone, 1, 2) code FROM customer WHERE code IN ('13', '31', '23', '29', '30', '18', '17'))
                   SELECT code, count(*) count, sum(c_acctbal) sum_c_acctbal FROM coded
                   WHERE c_acctbal > (SELECT avg(c_acctbal) FROM coded WHERE c_acctbal > 0)
                   AND NOT EXISTS (FROM orders WHERE o_custkey = c_custkey) GROUP BY 1 ORDER BY 1 -- Q22)"});
    const std::map<std::string, std::string> values{{"$first", given.first_nation},
                                                    {"$asian", given.asian_nation},
                                                    {"$third", given.third_nation},
                                                    {"$fraction", given.stock_fraction}};
    for (query& each : all) {
        for (const auto& [name, value] : values) {
            for (std::size_t at = each.sql.find(name); at != std::string::npos; at = each.sql.find(name, at + value.size()))
                each.sql.replace(at, name.size(), value);
        }
    }
    return all;
}

}  // namespace covey_test_tpch
