#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/group/detail/buffers.hpp>
#include <covey/group/detail/operation.hpp>

#include <array>
#include <string_view>

namespace covey::detail {

COVEY_INLINE std::string describe(const operation& o) {
    static constexpr std::array<std::string_view, 12> names{"barrier",    "all_reduce", "reduce_scatter", "broadcast",
                                                            "all_gather", "a message",  "reduce",         "gather",
                                                            "scatter",    "all_to_all", "scan",           "split"};
    static constexpr std::array<std::string_view, 4> elements{"elements", "real numbers", "integers", "unsigned integers"};
    static constexpr std::array<std::string_view, 6> reductions{"", " (sum)", " (product)", " (minimum)", " (maximum)", " (a function)"};
    const std::string name(names[static_cast<std::size_t>(o.what) % names.size()]);
    if (o.what == collective::barrier || o.what == collective::split) return name;
    const auto how = static_cast<std::size_t>(o.how);
    std::string text = concat({name, " of ", (o.has_counts && o.counts_hash == 0 ? std::string() : concat({o.count, " "})),
                               elements[static_cast<std::size_t>(o.element) % elements.size()], " of ", o.element_bytes, " bytes",
                               reductions[(how & ~std::size_t{rank_order_mark}) % reductions.size()]});
    if ((how & rank_order_mark) != 0) text += " in rank order";
    if (!o.has_counts && (o.counts_hash & hashed_shape) != 0) {
        text += concat({" in an mdspan whose order and inner extents have the hash ", o.counts_hash});
    } else if (!o.has_counts && o.counts_hash >= 2) {
        const bool is_row_major = o.counts_hash % 2 != 0;
        text += concat({" in a ", (is_row_major ? "row" : "column"), "-major matrix of ", o.counts_hash / 2 - 1,
                        (is_row_major ? " columns" : " rows")});
    }
    if (o.has_counts) text += o.counts_hash == 0 ? " with counts" : concat({" with counts whose hash is ", o.counts_hash});
    if (o.element == element_kind::value) text = concat({name, " of values whose type has the hash ", o.counts_hash});
    if (o.what == collective::broadcast || o.what == collective::scatter) text += concat({" from rank ", o.root});
    if (o.what == collective::reduce || o.what == collective::gather) text += concat({" to rank ", o.root});
    return text;
}

}  // namespace covey::detail
