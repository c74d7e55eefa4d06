// Converts the receipts of release 0.6 and earlier to a ledger. They are texts in a folder's manifest, or the transaction ids of a Delta
// table. These kinds matter:
//   covey SHAPE plan PLAN                     a plan that has appended; SHAPE covers the plan without its paths, and its arguments
//   covey PLAN by PROGRAM FUNCTIONS ORIGIN    a program that has appended with it
//   covey WRITE files SOURCE HASHES           the places of files that it has read; WRITE covers PLAN and ORIGIN, and is 0 for a load
//   covey WRITE done READING HASHES           the stamps of those whose rows it has all written
//   covey WRITE stamps HASHES                 their base names, sizes and times
//   covey 0 unrecorded                        there were rows before any files were recorded
// Releases before 0.6 have recorded no files.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/impl/io/records.ipp>
#include <covey/util/hex.hpp>

namespace covey::data::detail::io {

inline constexpr std::string_view receipt_start = "covey ";

/// If the request is an `append` with `resume`, the files that its plan has appended become those of its feed.
inline ledger ledger_of_receipts(const std::vector<std::string>& receipts, const output_request& request) {
    constexpr std::size_t hashes_max = 4096;  // a list of this length may have been cut
    std::vector<std::vector<std::string_view>> all;
    for (const std::string& each : receipts) {
        if (auto words = arrow::internal::SplitString(each, ' '); words.size() >= 3) all.push_back(std::move(words));
    }
    const std::string shape = util::to_hex(fnv1a("shape " + request.fingerprint + " " + request.code.arguments));
    std::set<std::string_view> plans;
    std::set<std::string, std::less<>> own_writes;
    const auto add_write = [&own_writes](std::string_view plan, std::string_view origin) {
        own_writes.insert(util::to_hex(hash_combine(util::from_hex(plan).value_or(0), fnv1a(origin))));
    };
    for (const auto& words : all) {
        if (!request.is_feed() || words.size() != 4 || words[1] != shape || words[2] != "plan") continue;
        plans.insert(words[3]);
        add_write(words[3], "");
    }
    for (const auto& words : all) {
        if (words.size() == 6 && words[2] == "by" && plans.contains(words[1])) add_write(words[1], words[5]);
    }

    ledger made;
    file_list own;
    bool is_own_whole = true;
    for (const auto& words : all) {
        const std::string_view kind = words[2];
        made.has_unrecorded_rows = made.has_unrecorded_rows || kind == "unrecorded";
        if (words.size() < 4 || (kind != "files" && kind != "done" && kind != "stamps")) continue;
        const bool is_own = own_writes.contains(words[1]);
        const std::vector<std::uint64_t> hashes = parse_hashes(words.back());
        if (hashes.size() >= hashes_max) {
            made.has_unrecorded_rows = true;
            is_own_whole = is_own_whole && !is_own;
        }
        for (const std::uint64_t each : hashes) {
            const bool is_place = kind == "files";
            (is_own ? own : made.loaded).add({0, each, is_place ? each : 0, kind == "done" ? each : 0, {}, is_place});
        }
    }
    if (!own.empty() && is_own_whole) made.feeds[request.feed] = {{.plan = request.feed_plan}, std::move(own)};
    return made;
}

}  // namespace covey::data::detail::io
