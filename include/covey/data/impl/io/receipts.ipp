// Receipts: what resumable writes have committed. They stay with the output, in a folder's manifest or as the transaction ids of a Delta
// table, which its checkpoints keep. A later run of the same write finds them even after other writes.
//   covey PLAN by PROGRAM FUNCTIONS ORIGIN    a program that has appended with this plan and these arguments
//   covey WRITE inputs FINGERPRINT            all input of one run; WRITE covers PLAN and ORIGIN
//   covey WRITE layout TEXT
//   covey WRITE part NUMBER NAME              a partition of one run, and its input
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/impl/io/records.ipp>
#include <covey/util/hex.hpp>

#include <map>
#include <set>
#include <sstream>

namespace covey::data::detail::io {

inline constexpr std::string_view receipt_start = "covey ";

/// The receipts of one write. No I/O.
class receipt_book {
public:
    /// `fingerprints` are those of the plan by each engine.
    receipt_book(const std::vector<std::string>& all, const std::vector<std::string>& fingerprints, code_identity code)
        : m_all(all.begin(), all.end()), m_code(std::move(code)) {
        for (const std::string& each : fingerprints) m_plans.push_back(fnv1a(each + " " + m_code.arguments));
    }

    /// Selects the receipts of a write and of those that have extended it.
    void set_origin(std::string origin) {
        m_origin = std::move(origin);
        const auto has_receipts = [this](std::uint64_t plan) { return !values_after(write_key(plan) + "inputs ").empty(); };
        const auto found = std::find_if(m_plans.rbegin(), m_plans.rend(), has_receipts);
        m_plan = found == m_plans.rend() ? m_plans.back() : *found;
    }

    /// The same for an append, which is known by its functions. Their names may change with the program, so a new program continues an
    /// earlier one's append. Returns the code of a program that has added to it, another than this one if possible.
    code_identity find_append() {
        struct appender {
            code_identity code;
            std::string origin;
        };
        std::vector<appender> all;
        for (const std::uint64_t plan : std::set<std::uint64_t>(m_plans.begin(), m_plans.end())) {
            for (const std::string& text : values_after(key_of(plan) + "by ")) {
                appender& added = all.emplace_back(appender{m_code, {}});
                std::istringstream(text) >> added.code.program >> added.code.functions >> added.origin;
            }
        }
        auto same = std::ranges::find_if(all, [this](const appender& each) { return each.code.functions == m_code.functions; });
        const bool is_known = std::ranges::any_of(all, [this](const appender& each) { return each.code.program == m_code.program; });
        if (same == all.end() && !is_known) same = all.begin();
        set_origin(same == all.end() ? m_code.functions : same->origin);
        const auto other = std::ranges::find_if(
            all, [this](const appender& each) { return each.origin == m_origin && each.code.program != m_code.program; });
        return other == all.end() ? m_code : other->code;
    }

    const std::string& origin() const noexcept { return m_origin; }
    std::vector<std::string> inputs() const { return values_after(write_key(m_plan) + "inputs "); }
    std::vector<std::string> layouts() const { return values_after(write_key(m_plan) + "layout "); }

    /// Returns the number of each committed partition in its run, by its name.
    std::multimap<std::string, std::size_t> parts() const {
        std::multimap<std::string, std::size_t> found;
        for (const std::string& text : values_after(write_key(m_plan) + "part ")) {
            std::size_t number = 0;
            std::istringstream(text) >> number;
            found.emplace(text.substr(text.find(' ') + 1), number);
        }
        return found;
    }

    /// Returns the receipts of a commit with these partitions. With `keeps_old`, those that the output has are left out.
    std::vector<std::string> issue(const write_identity& write, const std::map<std::size_t, std::string>& parts, bool appends,
                                   bool keeps_old) const {
        const std::string key = write_key(m_plan);
        std::vector<std::string> made{key + "inputs " + write.inputs.value_or("")};
        if (appends && !m_code.program.empty())
            made.push_back(key_of(m_plan) + "by " + m_code.program + " " + m_code.functions + " " + m_origin);
        if (!parts.empty()) made.push_back(key + "layout " + write.layout);
        for (const auto& [number, name] : parts) made.push_back(key + "part " + std::to_string(number).append(" ").append(name));
        if (keeps_old) std::erase_if(made, [this](const std::string& each) { return m_all.contains(each); });
        return made;
    }

private:
    static std::string key_of(std::uint64_t hash) { return std::string(receipt_start) + util::to_hex(hash) + " "; }
    std::string write_key(std::uint64_t plan) const { return key_of(hash_combine(plan, fnv1a(m_origin))); }

    std::vector<std::string> values_after(const std::string& start) const {
        std::vector<std::string> found;
        for (auto each = m_all.lower_bound(start); each != m_all.end() && each->starts_with(start); ++each)
            found.push_back(each->substr(start.size()));
        return found;
    }

    std::set<std::string> m_all;
    code_identity m_code;
    std::vector<std::uint64_t> m_plans;  // with the arguments
    std::uint64_t m_plan = 0;
    std::string m_origin;
};

}  // namespace covey::data::detail::io
