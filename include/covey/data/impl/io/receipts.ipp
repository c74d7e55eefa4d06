// Receipts: what writes have committed. They stay with the output, in a folder's manifest or as the transaction ids of a Delta
// table, which its checkpoints keep. A later run of the same write finds them even after other writes.
//   covey PLAN by PROGRAM FUNCTIONS ORIGIN    a program that has appended with this plan and these arguments
//   covey SHAPE plan PLAN                     a plan that has appended; SHAPE is the same for any paths of its sources
//   covey WRITE files SOURCE HASHES           files that it has read; WRITE covers PLAN and ORIGIN
//   covey WRITE done READING HASHES           the versions of files whose rows it has all appended; READING covers the options
//   covey WRITE times HASHES                  when those files were modified
//   covey WRITE stamps HASHES                 the files of its input without their folders; see partition_facts
//   covey WRITE gone NUMBER                   it has warned that so many of its files are no longer in the input
//   covey WRITE inputs FINGERPRINT            all input of one run, unless it has rows left that can be tried again
//   covey WRITE open FINGERPRINT              all input of a run that has left such rows
//   covey WRITE gaps FINGERPRINT              that run lacks rows that cannot be tried again
//   covey WRITE layout TEXT                   the partitions of this write read files, and have receipts
//   covey WRITE part NUMBER NAME              a partition of one run, and its input
//   covey WRITE failed PART OPERATOR HASHES   its rows that have failed; PART covers NUMBER and NAME
// All writes share the key 0. A receipt with that key may be issued again, and then counts as that of the later commit.
//   covey 0 files, done, stamps               as above, for a load: any write other than an append with `resume`
//   covey 0 lost TIME                         the output may lack rows of the receipts from that time up to this one's; see receipt_times
//   covey 0 checked                           all earlier losses of a Delta table have such a receipt
//   covey 0 unrecorded                        an earlier release or another tool has written rows before any files were recorded
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/impl/io/partition_facts.ipp>
#include <covey/data/impl/io/records.ipp>
#include <covey/util/hex.hpp>

#include <map>
#include <set>
#include <sstream>

namespace covey::data::detail::io {

inline constexpr std::string_view receipt_start = "covey ";

inline constexpr std::string_view shared_key = "covey 0000000000000000 ";

/// When each receipt was last issued: the version of a Delta table, or the position in a manifest.
using receipt_times = std::map<std::string, std::int64_t>;

inline std::string checked_receipt() { return std::string(shared_key) + "checked"; }
inline std::string unrecorded_receipt() { return std::string(shared_key) + "unrecorded"; }
inline std::string loss_receipt(std::int64_t since) { return std::string(shared_key) + "lost " + std::to_string(since); }

/// Returns the receipts whose rows the output may lack. A loss that has no receipt yet concerns all from `lost_since` on.
inline std::set<std::string> receipts_in_doubt(const receipt_times& all, std::optional<std::int64_t> lost_since) {
    std::vector<std::pair<std::int64_t, std::int64_t>> spans;
    if (lost_since) spans.emplace_back(*lost_since, INT64_MAX);
    const std::string start = std::string(shared_key) + "lost ";
    for (auto each = all.lower_bound(start); each != all.end() && each->first.starts_with(start); ++each)
        std::istringstream(each->first.substr(start.size())) >> spans.emplace_back(0, each->second).first;
    std::set<std::string> found;
    for (const auto& each : all) {
        const auto covers = [&each](const auto& span) { return span.first <= each.second && each.second < span.second; };
        if (std::ranges::any_of(spans, covers)) found.insert(each.first);
    }
    return found;
}

/// A partition that a commit has finished.
struct part_receipt {
    std::string name{};
    failed_hashes failed{};
};

/// What a commit of an append has done with its files.
struct file_outcomes {
    std::map<std::size_t, std::set<std::uint64_t>> read{};    ///< by source, if partitions read it: the files that have rows in the output
    std::map<std::uint64_t, std::set<std::uint64_t>> done{};  ///< see informed_transaction::appended_files
    std::set<std::uint64_t> times{};
    std::set<std::uint64_t> stamps{};
    std::size_t gone = 0;
};

/// The receipts of one write. No I/O.
class receipt_book {
public:
    /// `fingerprints` are those of the plan by each engine.
    receipt_book(const std::vector<std::string>& all, const std::vector<std::string>& fingerprints, code_identity code)
        : m_all(all.begin(), all.end()), m_code(std::move(code)) {
        for (const std::string& each : fingerprints) m_plans.push_back(with_arguments(each));
    }

    /// Selects the receipts of a write and of those that have extended it.
    void set_origin(std::string origin) {
        m_origin = std::move(origin);
        const auto is_used = [this](std::uint64_t plan) { return has_any(write_key(plan, m_origin)); };
        const auto found = std::find_if(m_plans.rbegin(), m_plans.rend(), is_used);
        m_plan = found == m_plans.rend() ? m_plans.back() : *found;
        m_keys = {write_key(m_plan, m_origin)};
    }

    /// The same for an append. It also selects the appends that differ only in their paths, and have read a file of each of its sources.
    /// Returns the code of a program that has added to those, another than this one if possible.
    code_identity find_append(const output_request& request, source_files files) {
        appender found = find_appender({m_plans.begin(), m_plans.end()});
        set_origin(found.origin);
        m_files = std::move(files);
        for (std::vector<std::uint64_t>& each : m_files) std::ranges::sort(each);
        if (request.shape.empty() || m_files.empty()) return found.code;
        m_shape_key = key_of(with_arguments("shape " + request.shape));
        std::set<std::uint64_t> respelled;  // earlier releases have not recorded the files
        for (const std::string& each : request.respellings) respelled.insert(with_arguments(each));
        std::set<std::uint64_t> others = respelled;
        for (const std::string& each : values_after(m_shape_key + "plan ")) others.insert(util::from_hex(each).value_or(0));
        for (const std::uint64_t plan : m_plans) others.erase(plan);
        for (const std::uint64_t plan : others) {
            const appender other = find_appender({plan});
            const std::string key = write_key(plan, other.origin);
            m_same_shape.insert(key);
            if (!has_any(key) || !(respelled.contains(plan) || shares_files(key))) continue;
            m_keys.push_back(key);
            if (other.code.program != m_code.program) found.code = other.code;
        }
        return found.code;
    }

    const std::string& origin() const noexcept { return m_origin; }
    /// Returns how the selected receipts start.
    const std::vector<std::string>& keys() const noexcept { return m_keys; }
    bool has_other_paths() const noexcept { return m_keys.size() > 1; }
    std::vector<std::string> inputs() const { return selected("inputs "); }
    std::vector<std::string> open_inputs() const { return selected("open "); }
    std::vector<std::string> gaps() const { return selected("gaps "); }
    std::vector<std::string> layouts() const { return selected("layout "); }

    /// Returns the number of each committed partition in its run, by its name.
    std::multimap<std::string, std::size_t> parts() const {
        std::multimap<std::string, std::size_t> found;
        for (const std::string& text : selected("part ")) {
            std::size_t number = 0;
            std::istringstream(text) >> number;
            found.emplace(text.substr(text.find(' ') + 1), number);
        }
        return found;
    }

    /// Returns the files of each source of an append.
    std::vector<known_files> read_files() const {
        std::vector<known_files> all(m_files.size());
        for (std::size_t source = 0; source < all.size(); ++source) {
            for (const std::string& text : selected(files_start(source))) all[source].add(parse_hashes(text));
            const auto names_no_files = [this](const std::string& key) { return has_any(key + "part ") && !has_any(key + "files "); };
            if (std::ranges::any_of(m_keys, names_no_files)) all[source].complete_up_to = 0;  // as in earlier releases
        }
        return all;
    }

    /// Returns the files that loads and appends with other plans have read, in any source. With `of_any_paths`, that includes this plan's
    /// appends that share no files with it in some source.
    known_files files_of_others(bool of_any_paths) const {
        known_files known;
        for (const auto& [key, text] : of_all_writes("files ")) {
            if (std::ranges::count(m_keys, key) == 0 && (of_any_paths || !m_same_shape.contains(key))) known.add(hashes_in(text));
        }
        return known;
    }

    known_files files_of_loads() const { return {files_of(std::string(shared_key), 0)}; }

    /// Returns the versions of the files that only these receipts call done.
    std::set<std::uint64_t> done_only_by(const std::set<std::string>& some) const {
        std::set<std::uint64_t> found;
        std::set<std::uint64_t> others;
        for (const auto& [key, text] : of_all_writes("done ")) {
            const std::vector<std::uint64_t> versions = hashes_in(text);
            (some.contains(std::string(key).append("done ").append(text)) ? found : others).insert(versions.begin(), versions.end());
        }
        std::erase_if(found, [&others](std::uint64_t each) { return others.contains(each); });
        return found;
    }

    /// Returns the receipts of a load. One that extends its `earlier` runs leaves out the files that have receipts.
    static std::vector<std::string> issue_load(const loaded_files& files, const receipt_book* earlier) {
        const std::string key(shared_key);
        std::vector<std::string> made;
        const std::set<std::uint64_t> none;
        add_new(key + files_start(0), files.read, earlier == nullptr ? none : earlier->files_of_loads().hashes, made);
        add_new(key + "done 0 ", files.done, earlier == nullptr ? none : earlier->appended_files(true)[0], made);
        add_new(key + "stamps ", files.stamps, earlier == nullptr ? none : earlier->all_stamps(), made);
        return made;
    }

    /// Returns the files of the input that appends with other paths have read, although they share none in some other source. A joined
    /// source that has no other files is a lookup table, and does not count.
    std::set<std::uint64_t> shared_in_part(const std::set<std::size_t>& joined_sources) const {
        std::set<std::uint64_t> all;
        for (std::size_t source = 0; source < m_files.size(); ++source) {
            std::set<std::uint64_t> known;
            for (const std::string& key : m_same_shape) known.merge(files_of(key, source));
            const auto is_known = [&known](std::uint64_t file) { return known.contains(file); };
            if (joined_sources.contains(source) && std::ranges::all_of(m_files[source], is_known)) continue;
            std::ranges::copy_if(m_files[source], std::inserter(all, all.end()), is_known);
        }
        return all;
    }

    std::set<std::uint64_t> all_stamps() const {
        known_files all;
        for (const auto& each : of_all_writes("stamps ")) all.add(parse_hashes(each.second));
        return all.hashes;
    }

    /// Returns true if resumable writes have committed, and none has named its files.
    bool lacks_files() const {
        const auto is_of_one_write = [](const std::string& each) { return !each.starts_with(shared_key); };
        return std::ranges::any_of(m_all, is_of_one_write) && of_all_writes("files ").empty();
    }
    bool is_new() const {
        return std::ranges::none_of(m_keys, [this](const std::string& key) { return has_any(key); });
    }

    /// Returns true if it reads files, and neither this append nor one with other paths has committed.
    bool is_first_of_its_kind() const { return !m_shape_key.empty() && !has_any(m_shape_key) && is_new(); }

    /// Returns true if this spelling of the paths is new, and the commits of another name neither their files nor their partitions.
    bool has_only_unrecorded_spellings() const {
        const auto is_unrecorded = [this](const std::string& key) { return !has_any(key + "files ") && !has_any(key + "part "); };
        return !has_any(m_keys.front()) && std::any_of(m_keys.begin() + 1, m_keys.end(), is_unrecorded);
    }

    /// Returns those of these files that the input has.
    std::set<std::uint64_t> in_input(const std::set<std::uint64_t>& hashes) const {
        std::set<std::uint64_t> found;
        for (const std::vector<std::uint64_t>& source : m_files)
            std::ranges::set_intersection(source, hashes, std::inserter(found, found.end()));
        return found;
    }

    /// See informed_transaction::appended_files.
    std::map<std::uint64_t, std::set<std::uint64_t>> appended_files(bool of_any_plan) const {
        std::map<std::uint64_t, std::set<std::uint64_t>> all;
        for (const auto& [key, text] : of_all_writes("done ")) {
            if (!of_any_plan && std::ranges::count(m_keys, key) == 0) continue;
            const std::vector<std::uint64_t> some = hashes_in(text);
            all[of_any_plan ? 0 : util::from_hex(text.substr(0, text.find(' '))).value_or(1)].insert(some.begin(), some.end());
        }
        return all;
    }

    std::set<std::uint64_t> appended_times() const {
        known_files all;
        for (const std::string& text : selected("times ")) all.add(parse_hashes(text));
        return all.hashes;
    }

    bool has_warned_of(std::size_t gone) const { return std::ranges::count(selected("gone "), std::to_string(gone)) != 0; }

    failed_hashes failed_in(std::size_t number, const std::string& name) const {
        failed_hashes found;
        for (const std::string& text : selected(failed_start(number, name))) {
            std::uint32_t id = 0;
            std::istringstream(text) >> id;
            found[id] = parse_hashes(std::string_view(text).substr(text.find(' ') + 1));
        }
        return found;
    }

    /// Returns the receipts of a commit with these partitions, or with nothing if they read no files. With `keeps_old`, those that the
    /// output has are left out.
    std::vector<std::string> issue(const write_identity& write, const std::optional<std::map<std::size_t, part_receipt>>& parts,
                                   const file_outcomes& files, bool appends, bool keeps_old) const {
        const std::string& key = m_keys.front();
        std::vector<std::string> made;
        made.push_back(key + (write.has_gaps && parts ? "open " : "inputs ") + write.inputs.value_or(""));
        if (write.has_gaps && !parts) made.push_back(key + "gaps " + write.inputs.value_or(""));
        if (appends && !m_code.program.empty())
            made.push_back(key_of(m_plan) + "by " + m_code.program + " " + m_code.functions + " " + m_origin);
        if (!m_shape_key.empty()) add_files(files, made);
        std::map<std::uint64_t, std::set<std::uint64_t>> done = appended_files(false);
        for (const auto& each : files.done) add_new(key + "done " + util::to_hex(each.first) + " ", each.second, done[each.first], made);
        add_new(key + "times ", files.times, appended_times(), made);
        add_new(key + "stamps ", files.stamps, all_stamps(), made);
        if (files.gone != 0) made.push_back(key + "gone " + std::to_string(files.gone));
        if (parts) {
            made.push_back(key + "layout " + write.layout);
            for (const auto& [number, part] : *parts) {
                made.push_back(key + "part " + std::to_string(number).append(" ").append(part.name));
                for (const auto& [id, hashes] : part.failed)
                    made.push_back(key +
                                   failed_start(number, part.name).append(std::to_string(id)).append(" ").append(hashes_text(hashes)));
            }
        }
        if (keeps_old) std::erase_if(made, [this](const std::string& each) { return m_all.contains(each); });
        return made;
    }

private:
    struct appender {
        code_identity code;
        std::string origin;
    };

    static std::string key_of(std::uint64_t hash) { return std::string(receipt_start) + util::to_hex(hash) + " "; }
    static std::string write_key(std::uint64_t plan, const std::string& origin) { return key_of(hash_combine(plan, fnv1a(origin))); }
    static std::string files_start(std::size_t source) { return "files " + std::to_string(source) + " "; }
    static std::string failed_start(std::size_t number, const std::string& name) {
        return "failed " + util::to_hex(hash_combine(number, fnv1a(name))) + " ";
    }
    std::uint64_t with_arguments(const std::string& fingerprint) const { return fnv1a(fingerprint + " " + m_code.arguments); }

    /// An append is known by its functions. Their names may change with the program, so a new program continues an earlier one's append.
    appender find_appender(const std::set<std::uint64_t>& plans) const {
        std::vector<appender> all;
        for (const std::uint64_t plan : plans) {
            for (const std::string& text : values_after(key_of(plan) + "by ")) {
                appender& added = all.emplace_back(appender{m_code, {}});
                std::istringstream(text) >> added.code.program >> added.code.functions >> added.origin;
            }
        }
        auto same = std::ranges::find_if(all, [this](const appender& each) { return each.code.functions == m_code.functions; });
        const bool is_known = std::ranges::any_of(all, [this](const appender& each) { return each.code.program == m_code.program; });
        if (same == all.end() && !is_known) same = all.begin();
        const std::string origin = same == all.end() ? m_code.functions : same->origin;
        const auto other =
            std::ranges::find_if(all, [&](const appender& each) { return each.origin == origin && each.code.program != m_code.program; });
        return {other == all.end() ? m_code : other->code, origin};
    }

    std::set<std::uint64_t> files_of(const std::string& key, std::size_t source) const {
        std::set<std::uint64_t> found;
        for (const std::string& text : values_after(key + files_start(source))) {
            const std::vector<std::uint64_t> some = parse_hashes(text);
            found.insert(some.begin(), some.end());
        }
        return found;
    }

    bool shares_files(const std::string& key) const {
        for (std::size_t source = 0; source < m_files.size(); ++source) {
            const auto is_read = [&](std::uint64_t file) { return std::ranges::binary_search(m_files[source], file); };
            if (std::ranges::none_of(files_of(key, source), is_read)) return false;
        }
        return true;
    }

    /// A commit names the files that are new, or a sample of them. A source without any names its old ones once. Files that another
    /// append has named are new too if that has left rows, because this one may have added them.
    void add_files(const file_outcomes& files, std::vector<std::string>& made) const {
        made.push_back(m_shape_key + "plan " + util::to_hex(m_plan));
        for (std::size_t source = 0; source < m_files.size(); ++source) {
            std::set<std::uint64_t> known;
            for (const std::string& key : m_keys) {
                if (key == m_keys.front() || !has_any(key + "open")) known.merge(files_of(key, source));
            }
            const auto outcome = files.read.find(source);
            const std::set<std::uint64_t> read =
                outcome != files.read.end() ? outcome->second : std::set<std::uint64_t>(m_files[source].begin(), m_files[source].end());
            const std::string start = m_keys.front() + files_start(source);
            if (!add_new(start, read, known, made) && m_files.size() > 1 && !has_any(start)) add_new(start, read, {}, made);
        }
    }

    /// Adds a receipt with the hashes that are not known. Returns false if there are none.
    static bool add_new(const std::string& start, const std::set<std::uint64_t>& hashes, const std::set<std::uint64_t>& known,
                        std::vector<std::string>& made) {
        std::vector<std::uint64_t> added;
        std::ranges::set_difference(hashes, known, std::back_inserter(added));
        added.resize(std::min(added.size(), receipt_files_max));
        if (!added.empty()) made.push_back(start + hashes_text(added));
        return !added.empty();
    }

    static std::vector<std::uint64_t> hashes_in(std::string_view text) { return parse_hashes(text.substr(text.find(' ') + 1)); }

    /// Returns the key and the value of each receipt of one kind. They refer to the book.
    std::vector<std::pair<std::string_view, std::string_view>> of_all_writes(std::string_view kind) const {
        const std::size_t key_size = key_of(0).size();
        std::vector<std::pair<std::string_view, std::string_view>> found;
        for (const std::string_view each : m_all) {
            if (each.size() > key_size && each.substr(key_size).starts_with(kind))
                found.emplace_back(each.substr(0, key_size), each.substr(key_size + kind.size()));
        }
        return found;
    }

    bool has_any(const std::string& start) const {
        const auto first = m_all.lower_bound(start);
        return first != m_all.end() && first->starts_with(start);
    }

    std::vector<std::string> selected(const std::string& kind) const {
        std::vector<std::string> found;
        for (const std::string& key : m_keys) std::ranges::move(values_after(key + kind), std::back_inserter(found));
        return found;
    }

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
    std::vector<std::string> m_keys;                  // its own first
    std::string m_shape_key;                          // of an append that reads files
    std::set<std::string, std::less<>> m_same_shape;  // the keys of the appends that differ from it only in their paths
    source_files m_files;                             // sorted
};

}  // namespace covey::data::detail::io
