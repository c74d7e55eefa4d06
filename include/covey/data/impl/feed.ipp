// One run of an `append` with `resume`: it leaves out what the output's ledger has, and adds the rest to it.
#pragma once

#include <covey/data/impl/recorded_inputs.ipp>

namespace covey::data::detail {

class feed_run {
public:
    /// Throws unless the append may go on with this plan. The run and the request must outlive it.
    feed_run(execution& run, const output_request& request, ledger recorded, bool output_has_rows)
        : m_run(&run), m_request(&request), m_inputs(run.what), m_ledger(std::move(recorded)) {
        const auto found = m_ledger.feeds.find(request.feed);
        m_is_first = found == m_ledger.feeds.end();
        m_own_record = m_is_first ? &m_nothing : &found->second;
        check_choice(output_has_rows);
        m_own.add(m_own_record->files);
        if (request.new_files_only || request.feed.empty()) m_other_lists.push_back(&m_ledger.loaded);
        for (const auto& each : m_ledger.feeds) {
            if (request.new_files_only && each.first != request.feed) m_other_lists.push_back(&each.second.files);
        }
        for (const file_list* const each : m_other_lists) m_others.add(*each);
        m_added.state = {request.feed_plan, request.code.program, request.code.functions, {}, m_own_record->state.gaps};
        for (const row_gap& each : m_added.state.gaps) m_with_gaps.insert(each.contents.begin(), each.contents.end());
    }
    feed_run(const feed_run&) = delete;
    feed_run& operator=(const feed_run&) = delete;

    /// Inspects the inputs, and leaves only the new files in the run. Throws if a file may have rows that the output has.
    task<void> review(stage_preparer* preparer) {
        std::vector<std::vector<offered_file>> offers(m_inputs.all.size());
        for (std::size_t source = 0; source < offers.size(); ++source) {
            const recorded_input& input = m_inputs.all[source];
            co_await blocking([&] { input.scan != nullptr ? leave_out_untouched(source) : offers[source].push_back(offer_rows(source)); });
            if (input.scan == nullptr) continue;
            co_await preparer->inspect(input.what, input.output);
            offers[source] = co_await offer_files(source);
            for (const offered_file& each : offers[source]) m_present.keys.emplace(each.entry.name, each.entry.content);
        }
        for (std::size_t source = 0; source < offers.size(); ++source) admit(source, offers[source]);
        co_await blocking([this] { mark_tables(); });
        if (m_new_path.empty()) co_return;
        co_await refuse_compactions();
        if (m_known != 0 && m_inputs.mixes_rows) {
            refuse("the input has new files, such as " + m_new_path +
                   ", and an aggregate, `distinct`, a limit or a right or full join would combine their rows with those of files that "
                   "were appended; name only the new files, or write all with `overwrite`");
        }
        const auto is_blind = [](const ledger_index& each) { return !each.empty() && !each.has_names(); };
        if (m_known == 0 && (m_request->new_files_only || m_request->feed.empty()) &&
            (is_blind(m_own) || (m_is_first && is_blind(m_others)))) {
            refuse(
                "the ledger knows its files only by their paths, and the input has none of those; run once on the former paths, or, if "
                "all of the input is new, give the append a name in `feed` and leave out `new_files_only`");
        }
    }

    /// Returns false if running the plan could add nothing.
    bool has_work() const noexcept { return !m_new_path.empty() || m_has_retries || (m_is_first && m_known == 0); }
    bool has_known_files() const noexcept { return m_known != 0; }

    /// Notes what the partitions of the last stage read. Returns those that try the rows of a gap again; without hashes if they cannot.
    std::map<std::size_t, retried_rows> follow(const bound_branches& branches) {
        std::map<std::size_t, retried_rows> retries;
        std::size_t partition = 0;
        for (const bound_branch& each : branches) {
            const auto input = std::ranges::find(m_inputs.all, each.input_id, [](const recorded_input& one) { return one.what->input_id; });
            const std::vector<std::uint32_t> functions = functions_of(each);
            const bool may_have_gaps = input != m_inputs.all.end() && input->scan != nullptr;
            for (std::size_t i = 0; i < each.partitions; ++i, ++partition) {
                if (!may_have_gaps) continue;
                partition_origin origin{static_cast<std::size_t>(input - m_inputs.all.begin()), {}, functions};
                if (const std::size_t first_gap = each.partitions - each.gaps.size(); i >= first_gap) {
                    const row_gap& gap = m_own_record->state.gaps.at(each.gaps[i - first_gap]);
                    retried_rows& retry = retries[partition] = {.partition = partition, .original = partition, .is_committed = true};
                    if (functions.empty()) continue;
                    retry.id = functions[std::min(gap.function, functions.size() - 1)];
                    retry.hashes = gap.rows;
                    origin.contents = gap.contents;
                    std::erase(m_added.state.gaps, gap);
                } else if (const partition_input read = each.input_of(i); read.scan) {
                    for (const split& part : read.scan->splits) origin.contents.insert(m_contents.at(part.file.path));
                }
                m_origins.emplace(partition, std::move(origin));
            }
        }
        return retries;
    }

    /// Takes the rows that have failed in each partition. The result is empty if the ledger stays as it is.
    ledger_change finish(const std::map<std::size_t, failed_hashes>& failures) {
        std::vector<row_gap>& gaps = m_added.state.gaps;
        for (const auto& [partition, failed] : failures) {
            const auto origin = m_origins.find(partition);
            if (origin == m_origins.end()) continue;
            for (const auto& [id, rows] : failed) {
                const std::vector<std::uint32_t>& functions = origin->second.functions;
                const row_gap made{origin->second.source, origin->second.contents,
                                   static_cast<std::size_t>(std::ranges::find(functions, id) - functions.begin())};
                auto same = std::ranges::find_if(gaps, [&made](const row_gap& each) { return key_of(each) == key_of(made); });
                if (same == gaps.end()) same = gaps.insert(same, made);
                same->rows.insert(same->rows.end(), rows.begin(), rows.end());
                std::ranges::sort(same->rows);
            }
        }
        std::ranges::sort(gaps, {}, key_of);
        ledger_change change;
        if (m_added.state != m_own_record->state || !m_added.files.empty()) change.added.feeds[m_request->feed] = m_added;
        return change;
    }

private:
    // What a user can do about a file that is refused.
    static constexpr const char* start_again = ", or write all input with `overwrite` and go on with `new_files_only`";
    static constexpr const char* once = ", or, if its rows are new, append it once without `resume` and go on with `new_files_only`";

    struct partition_origin {
        std::size_t source = 0;
        std::set<std::uint64_t> contents;
        std::vector<std::uint32_t> functions;
    };

    static std::tuple<std::size_t, std::size_t, const std::set<std::uint64_t>&> key_of(const row_gap& gap) {
        return {gap.source, gap.function, gap.contents};
    }

    /// Returns the ids of users' functions and classes, in order.
    static std::vector<std::uint32_t> functions_of(const bound_branch& what) {
        std::vector<std::uint32_t> ids;
        for (const segment& part : what.segments) {
            if (part.pool) ids.push_back(part.pool_id);
            for (const step& each : part.steps) {
                if (is_function(each)) ids.push_back(each.id);
            }
        }
        return ids;
    }

    [[noreturn]] void refuse(const std::string& cause, const std::string& file = {}, const char* remedy = "") const {
        throw data_error(
            bad_record{file.empty() ? comparable_path(m_request->path) : file, "", "cannot append, because " + cause + remedy});
    }

    void check_choice(bool output_has_rows) const {
        const std::string choices =
            "; set `new_files_only` to add only the files that no write has read, or give this append a name of its own in `feed` to add "
            "all its input";
        const feed_state& last = m_own_record->state;
        if (m_is_first && output_has_rows) {
            const bool is_unrecorded = m_ledger.empty() || m_ledger.has_unrecorded_rows;
            if (is_unrecorded && (m_request->new_files_only || m_request->feed.empty())) {
                refuse(
                    "the output has rows whose input files are not recorded; take the files that it has out of the input, give this "
                    "append a name in `feed`, and leave out `new_files_only` in its first run");
            }
            if (!m_request->new_files_only && m_request->feed.empty()) refuse("the output has rows of another write" + choices);
        }
        if (m_is_first || m_request->new_files_only) return;
        if (last.plan == 0) refuse("the output has been overwritten, or has lost rows, since its last run" + choices);
        // The names of functions can be compared only within one program.
        if (last.plan != m_request->feed_plan || (last.program == m_request->code.program && last.functions != m_request->code.functions))
            refuse("its plan, functions, arguments or options for reading differ from those of its last run" + choices);
    }

    /// Rows in memory are new unless they are the same. A range or a materialized dataset may include those of the last run.
    offered_file offer_rows(std::size_t source) const {
        const branch& what = *m_inputs.all[source].what;
        std::uint64_t content = hash_combine(source, what.input.index());
        std::uint64_t name = content;
        if (const auto* const memory = std::get_if<memory_node>(&what.input)) {
            for (const batch& rows : memory->batches) name = content = hash_combine(content, hash_contents(rows));
        } else if (const auto* const stored = std::get_if<stored_node>(&what.input)) {
            content = hash_combine(content, stored->blocks->fingerprint());
        } else {
            content = hash_combine(content, static_cast<std::uint64_t>(std::get<range_node>(what.input).rows));
        }
        return {m_run->what.operators[what.input_id].name, {name, content, name, content}, content};
    }

    /// Takes the files whose stamps the feed has out of the listing, so that they are not even opened.
    void leave_out_untouched(std::size_t source) {
        const scan_plan* const scan = m_inputs.all[source].scan;
        listing& files = m_run->listings.at(scan);
        entry_maker maker(source, files);
        if (files.table_version >= 0) follow_table(source, files, maker);
        const auto columns = m_own_record->state.columns.find(source);
        const auto is_untouched = [&](const input_file& file) {
            m_present.places.insert(maker.offer(file).entry.place);
            m_stamps.insert(hash_file(file));
            const ledger_entry* const entry = m_own.find_stamp(hash_file(file));
            return entry != nullptr && entry->name != 0 && !m_with_gaps.contains(entry->content) &&
                   columns != m_own_record->state.columns.end();
        };
        const std::size_t untouched = std::erase_if(files.files, is_untouched);
        m_known += untouched;
        if (untouched != 0) m_run->earlier_columns[scan] = columns->second;
    }

    void follow_table(std::size_t source, listing& files, entry_maker& maker) {
        table_mark last;
        const std::uint64_t place = mark_of(files, 0).place;
        bool was_replaced = false;
        for (const file_list* const list : all_lists()) {
            // Another feed's filter may have ruled out the compactions of files that this one has read.
            if (!m_is_first && list != &m_ledger.loaded && list != &m_own_record->files) continue;
            for (const auto& [id, mark] : list->tables) {
                if (id == fnv1a(files.table_id) && (last.version < 0 || mark.version > last.version)) last = mark;
                was_replaced = was_replaced || mark.place == place;
            }
        }
        if (last.version < 0 && was_replaced) {
            refuse(
                "this is another Delta table than the one whose rows were appended; write it with `overwrite` and go on with "
                "`new_files_only`, or give the append another name in `feed` to add all its rows",
                files.root);
        }
        for (const input_file& file : files.files) m_table_files[source].push_back(maker.offer(file));
        if (m_own.empty() && m_others.empty()) return;
        const auto is_recorded = [&](const input_file& file) {
            const offered_file offer = maker.offer(file);
            return std::max(m_own.judge(offer, {}), m_others.judge(offer, {})) == standing::known;
        };
        for (const input_file& file : follow_rewrites(m_inputs.all[source].scan->from, files, last, is_recorded)) {
            m_added.files.add(maker.offer(file).entry);
            ++m_known;
        }
    }

    void mark_tables() {
        for (const auto& [source, offers] : m_table_files) {
            const listing& files = m_run->listings.at(m_inputs.all[source].scan);
            const auto is_recorded = [this](const offered_file& each) {
                return m_added.files.entries.contains({each.entry.name, each.entry.content}) || m_own.judge(each, {}) == standing::known;
            };
            const table_mark mark = mark_of(files, static_cast<std::size_t>(std::ranges::count_if(offers, is_recorded)));
            const auto last = m_own_record->files.tables.find(fnv1a(files.table_id));
            if (last == m_own_record->files.tables.end() || last->second != mark) m_added.files.tables[fnv1a(files.table_id)] = mark;
        }
    }

    /// Returns the files that no filter has ruled out, with their contents.
    task<std::vector<offered_file>> offer_files(std::size_t source) {
        const scan_plan* const scan = m_inputs.all[source].scan;
        const listing& files = m_run->listings.at(scan);
        std::vector<offered_file> all;
        std::vector<offered_file> unread;
        std::vector<split> splits;
        co_await blocking([&] {
            entry_maker maker(source, files);
            for (split& each : first_splits(m_run->inspected.at(scan).splits)) {
                offered_file offer = maker.offer(each.file);
                const ledger_entry* const entry = m_own.find_stamp(offer.entry.stamp);
                const bool is_read = entry != nullptr && entry->name != 0;
                if (is_read) offer.entry = *entry;
                if (!is_read && files.table_version < 0) splits.push_back(std::move(each));
                (is_read || files.table_version >= 0 ? all : unread).push_back(std::move(offer));
            }
        });
        co_await hash_contents(m_run, &m_run->inspected.at(scan).input, &splits, &unread);
        std::ranges::move(unread, std::back_inserter(all));
        co_return all;
    }

    /// Returns true if the file is new.
    bool judge(const offered_file& file) {
        const standing own = m_own.judge(file, m_present);
        standing other = m_others.judge(file, m_present);
        if (!m_is_first && other == standing::namesake) other = standing::unknown;
        const std::string& path = file.path;
        switch (std::max(own, other)) {
            case standing::known:
                if (own != standing::known && !m_request->new_files_only)
                    refuse("another write has added this file to the output; set `new_files_only` to leave it out", path);
                return false;
            case standing::unsure:
                refuse(
                    "the output may have only some rows of this input, which has changed, had failed rows, was cut by a limit or was added "
                    "before an overwrite; take it out of the input",
                    path, start_again);
            case standing::changed:
                refuse("this input has changed since its rows were added; restore it, put the new rows in a new file", path, start_again);
            case standing::namesake:
                refuse(
                    "a file with this path within its source and other content was added; if this is another file, read a folder above "
                    "both or give the append another name in `feed`. Otherwise restore it",
                    path, start_again);
            case standing::copied: refuse("the content of this file was added under another path; take it out of the input", path, once);
            case standing::unknown: break;
        }
        const auto [twin, is_first] = m_new_contents.try_emplace(file.entry.content, path);
        if (!is_first && twin->second != path && !file.is_one_row)
            refuse("this file has the content of " + twin->second + "; take it out of the input", path, once);
        return true;
    }

    /// Searches the new files for the rows of recorded ones that are gone.
    task<void> refuse_compactions() const {
        std::vector<row_sample> samples;
        for (const file_list* const list : all_lists()) {
            for (const auto& each : list->entries) {
                if (each.second.sample[0] != 0 && !m_present.has(each.second)) samples.push_back(each.second.sample);
            }
        }
        for (const recorded_input& input : m_inputs.all) {
            if (input.scan == nullptr) continue;
            const std::string path = co_await find_sample(m_run, &m_run->inspected.at(input.scan), &samples);
            const std::string cause = "this file has rows of one that was added and is gone, as after a compaction";
            if (!path.empty()) refuse(cause + "; take all files of that compaction out of the input" + start_again, path, once);
        }
    }

    std::vector<const file_list*> all_lists() const {
        std::vector<const file_list*> lists = m_other_lists;
        lists.push_back(&m_own_record->files);
        return lists;
    }

    void admit(std::size_t source, const std::vector<offered_file>& offers) {
        const recorded_input& input = m_inputs.all[source];
        std::set<std::string> added;
        for (const offered_file& each : offers) {
            m_contents[each.path] = each.entry.content;
            if (judge(each)) {
                added.insert(m_new_path = each.path);
            } else {
                ++m_known;
            }
            // A file and its compressed copy share an entry, which keeps the stamp that it has.
            const auto last = m_own_record->files.entries.find({each.entry.name, each.entry.content});
            const bool is_current = last != m_own_record->files.entries.end() && !last->second.is_unsure &&
                                    (last->second == each.entry || m_stamps.contains(last->second.stamp));
            if (!is_current) m_added.files.add(each.entry);
        }
        if (input.scan == nullptr) {
            if (added.empty()) m_run->omitted.insert(input.what);
            return;
        }
        inspected_scan& scan = m_run->inspected.at(input.scan);
        m_added.state.columns[source] = scan.file_columns;
        std::multimap<std::uint64_t, const split*> known;
        for (const split& each : scan.splits) {
            if (!added.contains(each.file.path)) known.emplace(m_contents.at(each.file.path), &each);
        }
        for (std::size_t index = 0; index < m_added.state.gaps.size(); ++index) {
            const row_gap& gap = m_added.state.gaps[index];
            if (gap.source != source) continue;
            gap_splits again{index, {}, hash_combine(gap.function, source)};
            for (const std::uint64_t content : gap.contents) {
                const auto [first, last] = known.equal_range(content);
                for (auto each = first; each != last; ++each) again.splits.push_back(*each->second);
                again.hash = hash_combine(again.hash, content);
            }
            for (const std::uint64_t row : gap.rows) again.hash = hash_combine(again.hash, row);
            if (!again.splits.empty()) scan.gaps.push_back(std::move(again));
        }
        m_has_retries = m_has_retries || !scan.gaps.empty();
        std::erase_if(scan.splits, [&added](const split& each) { return !added.contains(each.file.path); });
    }

    execution* m_run;
    const output_request* m_request;
    recorded_inputs m_inputs;
    ledger m_ledger;
    feed_record m_nothing;
    const feed_record* m_own_record = nullptr;
    std::vector<const file_list*> m_other_lists;  // of other writes, whose files this one must not add again
    ledger_index m_own;
    ledger_index m_others;
    std::set<std::uint64_t> m_with_gaps;  // the contents of files that have failed rows
    bool m_is_first = false;

    present_files m_present;
    std::set<std::uint64_t> m_stamps;                                // of the input's files
    std::map<std::size_t, std::vector<offered_file>> m_table_files;  // the live ones, by source
    std::map<std::string, std::uint64_t> m_contents;                 // by path
    std::map<std::uint64_t, std::string> m_new_contents;             // with their paths
    std::map<std::size_t, partition_origin> m_origins;               // by partition
    std::size_t m_known = 0;                                         // files that are left out
    std::string m_new_path;                                          // of any that is not
    bool m_has_retries = false;
    feed_record m_added;
};

}  // namespace covey::data::detail
