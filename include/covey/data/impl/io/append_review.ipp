// Compares the files of an append with the receipts of its output, and refuses or reports rows that it may add a second time.
#pragma once

#include <covey/data/detail/input_parts.hpp>
#include <covey/data/impl/io/receipts.ipp>

namespace covey::data::detail::io {

/// Refers to the state of one transaction. No I/O.
class append_review {
public:
    /// The numbers of committed partitions in their runs, by their names.
    using named_parts = std::multimap<std::string, std::size_t>;

    append_review(const std::string& path, const receipt_book& receipts, const partition_facts& facts, const part_names& parts,
                  std::vector<std::string>& warnings) noexcept
        : m_path(&path), m_receipts(&receipts), m_facts(&facts), m_parts(&parts), m_warnings(&warnings) {}

    /// Returns a file of the partitions that are not committed which may have rows of the `missing` ones, which appends have committed.
    std::optional<std::string> reread_file(const std::vector<std::size_t>& partitions, const named_parts& missing) const {
        // A partition of one split is known by its name, even if the receipts leave out its file.
        const bool hides_files = !m_receipts->has_other_paths() ||
                                 std::ranges::any_of(missing, [](const auto& each) { return input_part::parse(each.first).splits != 1; });
        const std::vector<known_files> known = m_receipts->read_files();
        const std::set<std::uint64_t> times = gone_files() == 0 ? std::set<std::uint64_t>() : m_receipts->appended_times();
        const bool may_have_moved_rows = m_facts->reads_table && !m_receipts->has_other_paths() && gone_files() != 0;
        return find_file(partitions, [&](std::size_t source, const read_file& file) {
            const known_files& earlier = known.at(source);
            return earlier.hashes.contains(file.hash) || (hides_files && file.hash > earlier.complete_up_to) || may_have_moved_rows ||
                   times.contains(file.time);
        });
    }

    /// The same paths have lost files and gained others, which may be a compaction as well as a cleanup. Returns the number of
    /// lost files if it warns, and otherwise 0.
    std::size_t warn_of_gone_files(const std::vector<std::size_t>& new_partitions) const {
        const std::size_t gone = m_receipts->has_other_paths() ? 0 : gone_files();
        const std::optional<std::string> added = find_file(new_partitions, [](std::size_t, const read_file&) { return true; });
        if (gone == 0 || !added || m_receipts->has_warned_of(gone)) return 0;
        warn("the input has lost " + std::to_string(gone) + " of the files that were appended, whose rows stay. If new files such as " +
             *added + " have those rows too, as after a compaction, they are added a second time");
        return gone;
    }

    void warn_of_other_input(bool mixes_files) const {
        std::set<std::uint64_t> earlier;
        for (known_files& each : m_receipts->read_files()) earlier.merge(each.hashes);
        const std::size_t again = m_receipts->in_input(earlier).size();
        std::string text = "this write has appended other input before, and now appends all of its current input";
        if (again != 0) {
            text += ". It has read " + std::to_string(again) + " of these files already, and adds their rows again" +
                    (mixes_files ? ", because a shuffle or `limit` mixes them with others" : "") +
                    "; name only the new files to avoid that";
        }
        warn(text);
    }

    /// Another write may be the first load or an earlier version of this append, or have added other rows from the same files. Appends
    /// that take turns with it get a warning only in its first run.
    void warn_of_other_writes(const named_parts& published) const {
        const known_files known = m_receipts->is_new() ? m_receipts->files_of_others(false) : m_receipts->files_of_loads();
        std::set<std::uint64_t> shared = files_to_add(published);
        std::erase_if(shared, [&known](std::uint64_t each) { return !known.hashes.contains(each); });
        if (m_receipts->is_new()) shared.merge(m_receipts->shared_in_part(m_facts->joined_sources));
        for (const known_files& own : m_receipts->read_files())
            std::erase_if(shared, [&own](std::uint64_t each) { return own.hashes.contains(each); });
        if (shared.empty()) return;
        warn("another write to this output has read " + std::to_string(shared.size()) +
             " of these files, and this append adds their rows again; set `new_files_only`, or name only the new files");
    }

    /// Files in other folders may be copies that are meant to be added, unless the append asks for new ones.
    void check_moved_files(bool wants_new_files) const {
        if (!m_receipts->is_new()) return;
        const std::set<std::uint64_t> stamps = m_receipts->all_stamps();
        const known_files known = m_receipts->files_of_others(true);
        const auto is_moved = [&](const auto& each) {
            return stamps.contains(each.first) && !known.hashes.contains(each.second) && each.second <= known.complete_up_to;
        };
        const auto moved = std::ranges::count_if(m_facts->stamps, is_moved);
        if (moved == 0) return;
        const std::string cause =
            "an earlier write has read " + std::to_string(moved) + " of these files in another folder, by their names, sizes and times";
        if (wants_new_files) fail(*m_path, cause + "; move them back, or name only the new files");
        warn(cause + ", and this one adds their rows again; name only the new files to avoid that");
    }

    /// Throws if the input has a file whose rows the output may have lost. Only the user knows whether that was meant.
    void check_doubted_files(const std::set<std::uint64_t>& doubted_versions) const {
        std::set<std::uint64_t> versions;  // not those of a join's small side, which is read in any case
        for (const auto& each : m_facts->omitted) versions.insert(each.second.begin(), each.second.end());
        for (const auto& each : m_facts->files) {
            for (const read_file& file : each.second.files) versions.insert(file.version);
        }
        std::set<std::string> doubted;
        for (const std::uint64_t each : versions) {
            if (doubted_versions.contains(each)) doubted.insert(m_facts->paths.at(each));
        }
        if (doubted.empty()) return;
        const std::string more = doubted.size() == 1 ? "" : " and " + std::to_string(doubted.size() - 1) + " more files";
        fail(*m_path,
             "`new_files_only` cannot tell which rows of " + *doubted.begin() + more +
                 " are in the output, because rows may have been deleted, overwritten or undone by a restore since they were added; " +
                 std::string(choices_in_doubt));
    }

    /// Throws unless the partitions that are not committed have only files that no other write has read.
    void check_new_files(const named_parts& published, const std::set<std::uint64_t>& doubted_versions) const {
        const known_files known = m_receipts->files_of_others(true);
        check_doubted_files(doubted_versions);
        std::vector<std::size_t> unmatched;
        for (std::size_t partition = 0; partition < m_parts->size(); ++partition) {
            if (!published.contains(m_parts->at(partition))) unmatched.push_back(partition);
        }
        const std::optional<std::string> file = find_file(unmatched, [&known](std::size_t, const read_file& each) {
            return known.hashes.contains(each.hash) || each.hash > known.complete_up_to;
        });
        if (file == "") fail(*m_path, "`new_files_only` needs a plan without a shuffle; leave it out, and name only the new files");
        if (file) {
            fail(*m_path,
                 "`new_files_only` cannot tell which rows of " + *file +
                     " are in the output, because it has changed, some of its rows have failed, it is joined, a `limit` has cut it, "
                     "or not all files are recorded; " +
                     std::string(choices_in_doubt));
        }
    }

    void warn_of_unrecorded_rows() const {
        warn(
            "the output may have rows whose input files are not recorded, because an earlier release or another tool has written them. "
            "If they are from this input, this append adds them again; name only the new files to avoid that");
    }

private:
    static constexpr std::string_view choices_in_doubt =
        "name only the new files to leave those rows as they are, append such a file without `resume` to add all its rows again, or write "
        "all input with `overwrite` to replace the output";

    void warn(const std::string& text) const { m_warnings->push_back(*m_path + ": " + text); }

    /// Returns the path of the first file of these partitions that meets the condition, or an empty one if a partition reads no files.
    template <class Condition>
    std::optional<std::string> find_file(const std::vector<std::size_t>& partitions, Condition is_wanted) const {
        for (const std::size_t partition : partitions) {
            const auto found = m_facts->files.find(partition);
            if (found == m_facts->files.end()) return "";
            for (const read_file& file : found->second.files) {
                if (is_wanted(found->second.source, file)) return file.path;
            }
        }
        return std::nullopt;
    }

    /// Returns the number of appended files that the input no longer has.
    std::size_t gone_files() const {
        std::set<std::uint64_t> all;
        for (known_files& each : m_receipts->read_files()) all.merge(each.hashes);
        return all.size() - m_receipts->in_input(all).size();
    }

    /// Returns the files of the input whose rows this run may add.
    std::set<std::uint64_t> files_to_add(const named_parts& published) const {
        std::vector<std::set<std::uint64_t>> by_source = m_facts->unpruned;
        for (const auto& each : m_facts->files) by_source.at(each.second.source).clear();
        std::set<std::uint64_t> all;
        for (std::set<std::uint64_t>& each : by_source) all.merge(each);
        for (const auto& [partition, part] : m_facts->files) {
            if (published.contains(m_parts->at(partition))) continue;
            for (const read_file& file : part.files) all.insert(file.hash);
        }
        return all;
    }

    const std::string* m_path;
    const receipt_book* m_receipts;
    const partition_facts* m_facts;
    const part_names* m_parts;
    std::vector<std::string>* m_warnings;
};

}  // namespace covey::data::detail::io
