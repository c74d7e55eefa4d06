// The transaction of a write. Its staging folder holds:
//   _write.json         the write_record
//   _attempt-RUN-P-N.*  attempt N to write partition P; a further number follows if it has a file for each key
//   _data-RUN-P-N.*     the same file once it is accepted (locally)
//   _accepted-P.json    the accepted_files of partition P, if the write is resumable
#pragma once

#include <covey/data/detail/input_parts.hpp>
#include <covey/data/impl/io/append_review.ipp>
#include <covey/data/impl/io/delta_destination.ipp>
#include <covey/data/impl/io/partition_facts.ipp>
#include <covey/data/impl/io/partitioned_writer.ipp>
#include <covey/util/assert.hpp>

#include <atomic>
#include <mutex>

namespace covey::data::detail::io {

class staged_output final : public informed_transaction {
public:
    staged_output(const output_request& request, std::unique_ptr<destination> to, bool single_file, std::string extension)
        : m_destination(std::move(to)),
          m_single_file(single_file),
          m_resume(request.resume),
          m_adds_rows(request.append && !request.replaces),
          m_may_replace(request.overwrite || request.replaces),
          m_request(request),
          m_own{.id = random_id(),
                .extension = std::move(extension),
                .fingerprint = request.fingerprint,
                .layout = request.layout,
                .partition_by = request.how.partition_by,
                .code = request.code,
                .shape = request.shape},
          m_earlier_fingerprints(request.earlier_fingerprints),
          m_record{.write = m_own, .run = random_id(), .is_resumable = m_resume} {
        std::optional<write_record> earlier = find_record<write_record>(m_destination->record_file());
        const std::optional<manifest> settled = earlier ? m_destination->settle(*earlier) : std::nullopt;
        if (!earlier || settled) {
            m_destination->clear_staging();
            earlier.reset();
        }
        // An unfinished append may follow a committed one of the same plan.
        const bool may_be_done = m_resume && !(request.append && earlier);
        m_unfinished = std::move(earlier);
        const std::optional<manifest> committed = !may_be_done ? std::nullopt : settled ? settled : m_destination->committed();
        if (m_resume && !request.append) {
            m_has_other_paths = m_unfinished && adopt_paths(m_unfinished->write);
            if (committed) adopt_paths(committed->write);
        }
        if (adopt_committed(committed, request.overwrite || request.append)) return;
        open();
    }

    ~staged_output() override { abort(); }

    bool is_single_file() const override { return m_single_file; }
    std::string layout() const override { return m_record.write.layout; }
    bool is_committed() const override { return m_was_committed; }

    std::optional<std::string> inputs() const override { return m_record.write.inputs; }

    void start_over() override {
        const std::lock_guard lock(m_mutex);
        check_open();
        check_owner();
        m_accepted.clear();
        m_finished.clear();
        m_recorded.clear();
        remove_unaccepted();
        sync_path(staging());  // the new record must never be found with the old partitions
        m_record.write = m_own;
        store(m_destination->record_file(), record_text(m_record));
    }

    void compare_inputs(const std::vector<std::string>& fingerprints, const source_files& files) override {
        const std::lock_guard lock(m_mutex);
        COVEY_ASSERT(m_resume);
        const auto is_current = [&fingerprints](const std::string& each) { return std::ranges::count(fingerprints, each) != 0; };
        m_is_repeated = m_was_committed && is_current(m_committed.write.inputs.value_or(fingerprints.back()));
        if (m_adds_rows) read_receipts(files);
        if (m_is_repeated || (m_was_committed && !m_adds_rows)) m_kept_code = m_committed.write.code;
        m_must_repair = check_output();
        if (m_is_repeated && !m_committed.write.has_gaps && !m_must_repair && m_doubted.empty()) return warn_of_kept_work();
        if (!m_adds_rows) read_receipts(files);
        m_was_appended = m_adds_rows && std::ranges::any_of(m_receipts->inputs(), is_current);
        if (m_was_appended && std::ranges::any_of(m_receipts->gaps(), is_current)) warn_of_gaps();
        if (m_was_appended && m_doubted.empty()) return leave_appended();  // otherwise `set_parts` looks at the files first
        if (m_adds_rows && m_receipts->has_only_unrecorded_spellings()) {
            fail(path(),
                 "cannot resume, because an earlier release has appended these paths in another spelling, such as with a final slash, and "
                 "has not recorded their files; spell them as before, name only the new files, or " +
                     way_to_start_again());
        }
        m_is_repeated = m_is_repeated || (m_adds_rows && std::ranges::any_of(m_receipts->open_inputs(), is_current));
        const std::vector<std::string> layouts = m_receipts->layouts();
        if (m_was_committed && layouts.empty() && !m_may_replace && (m_is_repeated || !m_request.new_files_only)) {
            if (!m_is_repeated && m_receipts->is_new() && !m_receipts->files_of_loads().hashes.empty()) {
                fail(path(), "cannot resume an append that had no `resume`; set `new_files_only` to add the files that it has not read");
            }
            if (!m_is_repeated && m_adds_rows && !m_receipts->is_new()) {
                fail(path(),
                     "cannot resume, because the input files have changed since the earlier run, whose partitions have mixed their rows, "
                     "as a shuffle or `limit` does; restore them, name only the new files, or " +
                         way_to_start_again());
            }
            if (!m_is_repeated) fail_changed_input();
            return leave_committed();
        }
        const bool keeps_parts = !layouts.empty() && (!m_must_repair || m_destination->copies_files());
        if (keeps_parts) m_published = m_receipts->parts();
        m_destination->set_extends(keeps_parts);
        if (std::exchange(m_was_committed, false)) {
            m_finished.clear();
            m_record.write = m_own;
            open();
        }
        if (keeps_parts && m_accepted.empty()) m_record.write.layout = layouts.front();
    }

    void set_inputs(const std::string& fingerprint) override {
        const std::lock_guard lock(m_mutex);
        if (m_record.write.inputs && *m_record.write.inputs != fingerprint) fail_changed_input();
        if (m_was_committed || m_record.write.inputs) return;
        check_open();
        m_record.write.inputs = fingerprint;
        if (!m_resume) return;
        check_owner();
        store(m_destination->record_file(), record_text(m_record));
    }

    std::optional<std::vector<std::string>> finished_parts() const override {
        std::vector<std::string> parts;
        parts.reserve(m_published.size() + m_accepted.size());
        for (const auto& entry : m_published) parts.push_back(entry.first);
        for (const auto& entry : m_accepted) parts.push_back(entry.second.input);
        return m_resume && std::ranges::count(parts, std::string()) == 0 ? std::optional(std::move(parts)) : std::nullopt;
    }

    std::size_t irreplaceable_parts() const override { return m_may_replace ? 0 : m_published.size(); }

    std::map<std::uint64_t, std::set<std::uint64_t>> appended_files() const override {
        if (!m_adds_rows || !m_receipts) return {};
        return m_receipts->appended_files(m_request.new_files_only);
    }

    void set_facts(partition_facts facts) override {
        const std::lock_guard lock(m_mutex);
        m_facts = std::move(facts);
    }

    void set_sources(loaded_files files) override {
        const std::lock_guard lock(m_mutex);
        m_sources = std::move(files);
    }

    // After a crash in between, a partition may have two records or none. The next run matches them again.
    void set_parts(const std::string& fingerprint, std::vector<std::string> parts, const std::string& staged_suffix) override {
        const std::lock_guard lock(m_mutex);
        check_open();
        check_owner();
        m_parts = std::move(parts);
        m_staged_suffix = staged_suffix;
        std::map<std::string, accepted_files> by_input;
        for (const auto& entry : m_accepted) by_input.emplace(entry.second.input, entry.second);
        const auto is_staged = [&](const std::string& name) { return by_input.contains(name + m_staged_suffix); };
        if (m_has_other_paths && m_published.empty() && !m_accepted.empty() && std::ranges::none_of(m_parts, is_staged)) fail_other_plan();
        if (m_was_appended) {
            review().check_doubted_files(m_doubted);
            return leave_appended();
        }
        std::multimap<std::string, std::size_t> published = match_published();
        if (m_was_committed) return;
        if (m_adds_rows) check_append(published);
        const auto is_fixed = [&](const std::string& name) { return is_ordered(name) && published.contains(name); };
        const bool is_order_fixed = !m_destination->copies_files() && std::ranges::any_of(m_parts, is_fixed);
        bool leaves_gaps = false;
        m_accepted.clear();
        m_finished.clear();
        m_recorded.clear();
        m_retries.clear();
        for (std::size_t partition = 0; partition < m_parts.size(); ++partition) {  // each may add retries
            const auto retry = m_retries.find(partition);
            if (retry == m_retries.end() || retry->second.is_committed) keep_published(partition, published);
            const bool has_order = is_ordered(m_parts[partition]);
            if (m_kept.contains(partition)) {
                m_finished[partition] = 0;
                leaves_gaps = leaves_gaps || (has_order && !m_recorded.at(partition).empty());
            } else if (has_order && is_order_fixed) {
                m_finished[partition] = 0;  // its file would come last
                leaves_gaps = true;
            } else if (auto found = by_input.extract(m_parts[partition] + m_staged_suffix)) {
                if (!has_order || found.mapped().failed.empty()) keep_staged(partition, std::move(found.mapped()));
            }
            if (m_recorded.contains(partition) && !has_order) add_retries(partition);
        }
        if (leaves_gaps) warn_of_gaps();
        m_has_failed_rows = m_has_failed_rows || leaves_gaps;
        remove_unaccepted();
        if (!m_accepted.empty() && (m_kept.empty() || m_record.write.code.program != m_own.code.program)) m_kept_code = m_record.write.code;
        if (!m_finished.empty()) warn_of_kept_work();
        if (!m_kept.empty() && m_receipts->has_other_paths())
            warn("an append with other paths has added some of this input, which is not added again");
        m_record.write.code = m_finished.empty() || m_kept_code.program.empty() ? m_own.code : m_kept_code;
        if (!m_kept.empty() && m_accepted.empty() && m_destination->copies_files()) m_record.write.schema = m_committed.write.schema;
        if (m_accepted.empty()) m_record.write.pool_columns = m_kept.empty() ? m_own.pool_columns : m_committed.write.pool_columns;
        m_record.write.inputs = fingerprint;
        store(m_destination->record_file(), record_text(m_record));
    }

    std::vector<retried_rows> retries() const override {
        std::vector<retried_rows> all;
        for (const auto& entry : m_retries) {
            if (!m_finished.contains(entry.first)) all.push_back(entry.second);
        }
        return all;
    }

    void note_failed_rows() override {
        const std::lock_guard lock(m_mutex);
        m_has_failed_rows = true;
    }

    std::map<std::uint32_t, std::string> pool_columns() const override {
        return m_finished.empty() ? m_own.pool_columns : m_record.write.pool_columns;
    }

    void set_pool_columns(std::map<std::uint32_t, std::string> columns) override {
        const std::lock_guard lock(m_mutex);
        if (m_resume && !m_has_columns) m_record.write.pool_columns = std::move(columns);
    }

    std::map<std::size_t, std::int64_t> finished() const override { return m_finished; }

    skipped_counts skipped_earlier() const override {
        skipped_counts total;
        for (const auto& entry : m_accepted) {
            for (const auto& [id, rows] : entry.second.skipped) {
                if (!entry.second.failed.contains(id)) total[id] += rows;
            }
        }
        return total;
    }

    std::vector<std::string> take_warnings() override { return std::exchange(m_warnings, {}); }
    bool replaces_output() const override { return m_may_replace && m_destination->has_output(); }

    std::string stage(std::size_t partition) override {
        return (staging() / (attempt_prefix(partition) + std::to_string(m_attempts++) + m_record.write.extension)).uri();
    }

    void set_columns(const std::string& schema) override {
        const std::lock_guard lock(m_mutex);
        if (schema.empty() || m_has_columns) return;
        check_open();
        std::string columns = m_destination->columns_with(schema);
        const schema_ptr finished = m_finished.empty() || m_parts.empty() ? nullptr : load_schema(m_record.write.schema);
        if (finished != nullptr && !finished->Equals(*load_schema(columns)) && !fills_in_types(finished, columns)) {
            fail(path(), "cannot resume, because the finished partitions have the columns (" + describe(*finished) + ") and others (" +
                             describe(*load_schema(columns)) + "); make them agree with select, cast or as, or write without `resume`");
        }
        m_record.write.schema = std::move(columns);
        m_has_columns = true;
        if (!m_resume) return;
        check_owner();
        store(m_destination->record_file(), record_text(m_record));
    }

    void accept_files(std::size_t partition, const std::vector<written_file>& staged, const partition_errors& errors) override {
        const std::lock_guard lock(m_mutex);
        check_open();
        if (m_single_file && partition != 0) fail(path(), "a single file has only partition 0; write to a folder");
        if (m_resume) check_owner();
        accepted_files accepted{.skipped = errors.skipped, .failed = errors.failed};
        for (const written_file& each : staged) accepted.files.push_back(take_file(partition, each));
        if (staged.empty()) accepted.files.push_back({.partition = partition});
        if (partition < m_parts.size()) accepted.input = m_parts[partition] + m_staged_suffix;
        m_has_failed_rows = m_has_failed_rows || !errors.failed.empty();
        if (m_resume && !errors.is_total) {
            store(staging() / accepted_name(partition), record_text(accepted));
            m_recorded[partition] = errors.failed;
        }
        m_accepted[partition] = std::move(accepted);
    }

    void commit() override {
        const std::lock_guard lock(m_mutex);
        if (m_was_committed) return;
        check_open();
        check_owner();
        m_record.write.has_gaps = m_resume && (m_has_failed_rows || m_recorded.size() < m_parts.size());
        if (m_record.write.has_gaps && !m_kept.empty() && m_recorded.size() == m_kept.size() && !m_must_repair) {
            m_accepted.clear();  // all that was tried has failed, so the output stays as it is
            return close();
        }
        std::map<std::size_t, std::vector<partition_file>> by_partition = m_kept;
        for (const auto& [partition, accepted] : m_accepted) by_partition[partition] = accepted.files;
        std::vector<partition_file> files;
        for (const auto& entry : by_partition) {
            std::ranges::copy_if(entry.second, std::back_inserter(files), [](const partition_file& file) { return !file.name.empty(); });
        }
        const output_format& how = m_destination->format();
        if (files.empty() && !m_single_file && how.format != file_format::delta && !m_record.write.schema.empty()) {
            // A file without rows keeps the columns.
            const std::string empty = stage(0);
            open_writer({how.format, how.compression, how.csv}, empty, load_schema(m_record.write.schema), 0)->finish();
            files.push_back(take_file(0, {empty}));
        }
        const auto has_rows = [](const partition_file& file) { return file.rows != 0; };
        if (std::ranges::any_of(files, has_rows)) {
            std::erase_if(files, std::not_fn(has_rows));
        } else if (!files.empty()) {
            files.resize(1);
        }
        if (m_single_file && files.empty()) fail(path(), "cannot commit, because no file was written");
        issue_receipts();
        record_sources();
        m_has_published = true;
        m_destination->publish(m_record, std::move(files));
        m_open = false;
        try {
            m_destination->settle(m_record);
            m_destination->clear_staging();
        } catch (const data_error&) {
            // The output is complete, and the next write to this path removes what is left.
        }
    }

    void discard_staged() noexcept override {
        const std::lock_guard lock(m_mutex);
        m_accepted.clear();
    }

    void abort() noexcept override {
        const std::lock_guard lock(m_mutex);
        close();
    }

private:
    static constexpr std::string_view retry_start = "again ";

    /// Takes over the staging folder, with the partitions of the unfinished write if it is the same.
    void open() {
        m_destination->check_writable();
        if (m_resume && m_unfinished && !is_same_plan(m_unfinished->write)) fail_other_plan();
        if (m_resume && m_unfinished && has_same_code(m_unfinished->write)) {
            m_record.write = m_unfinished->write;
            load_accepted();
        } else {
            if (m_resume && m_unfinished)
                warn("the unfinished write had other functions or arguments, so its partitions are computed again");
            if (m_unfinished) m_destination->clear_staging();
            m_destination->create_staging();
        }
        try {
            store(m_destination->record_file(), record_text(m_record));
        } catch (const data_error&) {
            if (m_accepted.empty()) m_destination->clear_staging();
            throw;
        }
        remove_unaccepted();
        m_open = true;
    }

    void close() noexcept {
        if (!std::exchange(m_open, false)) return;
        try {
            check_owner();
            if ((m_has_published && m_destination->settle(m_record)) || !m_resume || m_accepted.empty()) {
                m_destination->clear_staging();
            } else {
                remove_unaccepted();
            }
        } catch (const std::exception&) {
            // The next write to this path removes what is left.
        }
    }

    const std::string& path() const { return m_destination->target().path; }
    const location& staging() const { return m_destination->staging(); }
    std::string attempt_prefix(std::size_t partition) const { return "_attempt-" + m_record.run + "-" + std::to_string(partition) + "-"; }
    static std::string accepted_name(std::size_t partition) { return "_accepted-" + std::to_string(partition) + ".json"; }

    partition_file take_file(std::size_t partition, const written_file& staged) const {
        const location attempt = locate(staged.path);
        partition_file file{.partition = partition, .name = base_name(attempt.path), .rows = staged.rows, .values = staged.values};
        if (!file.name.starts_with(attempt_prefix(partition))) {
            fail(attempt.path, "the file was not staged for partition " + std::to_string(partition) + " of this run");
        }
        const arrow::fs::FileInfo info = attempt.info();
        if (!info.IsFile()) {
            check_owner();
            fail(attempt.path,
                 "a task wrote this file, but this host cannot see it; the output folder must be shared by all hosts, or be on S3");
        }
        file.bytes = info.size();
        if (!attempt.is_remote()) {
            // A repeated task cannot reach the file under its new name.
            file.name.replace(0, file.name.find('-'), "_data");
            rename_path(attempt, staging() / file.name);
        }
        return file;
    }

    bool is_same_plan(const write_identity& other) const {
        const bool is_known = other.fingerprint == m_own.fingerprint || std::ranges::count(m_earlier_fingerprints, other.fingerprint) != 0;
        return is_known && other.extension == m_own.extension;
    }

    /// A write that differs only in the paths of its sources is the same, because its partitions tell which files they have read. Returns
    /// true if that makes a difference.
    bool adopt_paths(const write_identity& other) {
        if (other.shape.empty() || other.shape != m_own.shape || other.extension != m_own.extension || is_same_plan(other)) return false;
        m_earlier_fingerprints.push_back(other.fingerprint);
        m_record.write.fingerprint = m_own.fingerprint = other.fingerprint;
        return true;
    }

    /// Committed files may have a column without a type that the new ones have with one, as after an append. Changes `columns` to hold both.
    bool fills_in_types(const schema_ptr& finished, std::string& columns) const {
        const type_ptr before = arrow::struct_(finished->fields());
        const type_ptr added = arrow::struct_(load_schema(columns)->fields());
        const type_ptr both = m_recorded.size() == m_kept.size() && is_same_type(*before, *added) ? merged_type(before, added) : nullptr;
        if (both != nullptr) columns = save_schema(arrow::schema(both->fields()));
        return both != nullptr;
    }

    /// A changed program gets only a warning, because it is usually the repair of what interrupted the write.
    bool has_same_code(const write_identity& other) const {
        const bool has_same_functions = other.code.program != m_own.code.program || other.code.functions == m_own.code.functions;
        return other.code.program.empty() || (other.code.arguments == m_own.code.arguments && has_same_functions);
    }

    void warn(const std::string& text) { m_warnings.push_back(path() + ": " + text); }

    void warn_of_kept_work() {
        const std::string effect = "; the rows of the earlier run are kept, so write without `resume` if they would differ now";
        if (m_own.code.program.empty()) return;
        if (m_kept_code.program.empty()) return warn("an earlier release did not record the program and its arguments" + effect);
        if (m_kept_code.program != m_own.code.program) warn("the program has changed, or a file that it names" + effect);
        if (m_request.has_hidden_arguments)
            warn("an argument is an object, an actor or an address, whose contents cannot be compared" + effect);
    }

    void warn_of_gaps() {
        warn("the output lacks the rows that have failed in an earlier run, and this plan cannot try them alone; " + way_to_start_again());
    }

    void leave_appended() {
        warn("nothing is appended, because an earlier run of this write has appended the same input");
        close();
        m_was_committed = true;
        warn_of_kept_work();
    }

    /// Ends a run whose input is committed already, and which can add nothing to that.
    void leave_committed() {
        if (m_must_repair) fail(path(), "files of the output are missing or changed; restore them, or set `overwrite` to write it again");
        warn_of_gaps();
        warn_of_kept_work();
        close();
        m_was_committed = true;
    }

    std::string way_to_start_again() const {
        if (m_adds_rows) return "write without `resume` to append all input again, also the rows that are there";
        return std::string("write without `resume`") + (m_committed.write.id.empty() ? "" : " and with `overwrite`") + " to start again";
    }

    [[noreturn]] void fail_other_plan() const {
        fail(path(),
             "cannot resume, because the unfinished write has a different plan or format; run the original plan to finish it, or write "
             "without `resume` to discard it");
    }

    /// `file` is one that an append would add again, if it is known.
    [[noreturn]] void fail_changed_input(const std::string& file = {}) const {
        const bool has_other_paths = m_receipts && m_receipts->has_other_paths();
        const std::string cause =
            has_other_paths ? "an append with other paths has read some of these files, and its partitions do not match this input"
                            : "the input files have changed since the earlier run, or their columns, or the options for reading them";
        const std::string example = file.empty() ? "" : ". It would add rows of " + file + " a second time";
        const std::string remedy = has_other_paths ? "add the new paths to that append's, name only the new files, or "
                                   : m_adds_rows   ? "restore them, name only the new files, or "
                                                   : "restore them, or ";
        fail(path(), "cannot resume, because " + cause + example + "; " + remedy + way_to_start_again());
    }

    void read_receipts(const source_files& files) {
        std::vector<std::string> fingerprints = m_earlier_fingerprints;
        fingerprints.push_back(m_own.fingerprint);
        const bool follows_commit = m_adds_rows || (m_was_committed && !m_committed.write.origin.empty());
        m_receipts.emplace(follows_commit ? m_destination->receipts() : std::vector<std::string>(), fingerprints, m_own.code);
        if (m_adds_rows) {
            m_kept_code = m_receipts->find_append(m_request, files);
            if (m_request.new_files_only) m_doubted = m_receipts->done_only_by(m_destination->doubted_receipts());
        } else {
            m_receipts->set_origin(m_committed.write.origin);
        }
    }

    /// Warns of what has happened to the output since an earlier run's commit. Returns true if this run is to write lost rows again.
    bool check_output() {
        if (!m_was_committed && !(m_adds_rows && (!m_receipts->inputs().empty() || !m_receipts->layouts().empty()))) return false;
        if (m_request.new_files_only && m_doubted.empty() && !m_receipts->appended_files(false).empty()) return false;
        const output_changes changes =
            m_destination->changes_since(m_committed.write.id, m_adds_rows ? m_receipts->keys() : std::vector<std::string>());
        const std::string cause = "rows have been removed from the output or changed since this write's last commit";
        if (changes.has_lost_rows && (m_may_replace || m_destination->copies_files())) {
            warn(cause + ", so it writes them again");
            return true;
        }
        if (changes.has_lost_rows) {
            warn(cause + ", and it does not write them again; " + way_to_start_again());
        } else if (changes.has_other_rows && !m_adds_rows) {
            warn("another writer has added rows to the output since this write's last commit, and they stay; " + way_to_start_again());
        }
        return false;
    }

    /// Returns true if the partition's rows must stay in their place, so that those that have failed cannot follow in a file of their own.
    bool is_ordered(const std::string& name) const {
        return m_facts.is_ordered && !input_part::parse(name).reads_files() && !name.starts_with(retry_start);
    }

    /// Returns true if the partition is ordered, and the committed output lacks rows of it.
    bool has_ordered_gap(const std::string& name) const {
        if (!is_ordered(name)) return false;
        const auto found = m_published.find(name);
        return found == m_published.end() || !m_receipts->failed_in(found->second, name).empty();
    }

    append_review review() { return {path(), *m_receipts, m_facts, m_parts, m_warnings}; }

    void check_append(const append_review::named_parts& published) {
        review().check_moved_files(m_request.new_files_only);
        // A commit of this release also names no files if it has no rows of any.
        if (m_request.new_files_only && m_receipts->lacks_files() && m_destination->has_unrecorded_rows()) {
            fail(path(),
                 "`new_files_only` cannot tell which files the earlier writes have read; leave it out, and name only the new files");
        }
        m_request.new_files_only ? review().check_new_files(published, m_doubted) : review().warn_of_other_writes(published);
        if (m_receipts->is_first_of_its_kind() && m_destination->has_unrecorded_rows()) review().warn_of_unrecorded_rows();
    }

    /// Returns what the partitions of an append have done with their files.
    file_outcomes outcomes() const {
        std::set<std::size_t> unfinished;  // the partitions that lack rows, even after their retries
        for (std::size_t partition = 0; partition < m_parts.size(); ++partition) {
            const auto recorded = m_recorded.find(partition);
            if (recorded != m_recorded.end() && (recorded->second.empty() || m_finished.contains(partition))) continue;
            const auto retry = m_retries.find(partition);
            unfinished.insert(retry == m_retries.end() ? partition : retry->second.original);
        }
        std::set<std::uint64_t> lacking;
        for (const auto& [partition, part] : m_facts.files) {
            for (std::size_t i = 0; i < part.files.size() && unfinished.contains(partition); ++i) lacking.insert(part.files[i].version);
        }
        file_outcomes all{.done = m_facts.omitted, .gone = m_gone_files};
        for (const auto& [partition, part] : m_facts.files) {
            std::set<std::uint64_t>& read = all.read[part.source];
            for (const read_file& file : part.files) {
                if (m_recorded.contains(partition)) read.insert(file.hash);
                if (lacking.contains(file.version)) continue;
                all.done[part.reading].insert(file.version);
                all.times.insert(file.time);
            }
        }
        std::set<std::uint64_t> recorded;
        for (std::size_t source = 0; source < m_facts.unpruned.size(); ++source) {
            const std::set<std::uint64_t>& read = all.read.try_emplace(source, m_facts.unpruned[source]).first->second;
            recorded.insert(read.begin(), read.end());
        }
        for (const auto& each : m_facts.stamps) {
            if (recorded.contains(each.second)) all.stamps.insert(each.first);
        }
        return all;
    }

    /// Returns the committed partitions that may be kept, each with its number in the earlier run. If one that the input no longer has may
    /// not be replaced, it throws, or ends the write if the files are unchanged.
    std::multimap<std::string, std::size_t> match_published() {
        if (!m_receipts) return {};
        std::multimap<std::string, std::size_t> missing = m_published;
        std::vector<std::size_t> unmatched;
        for (std::size_t partition = 0; partition < m_parts.size(); ++partition) {
            if (missing.extract(m_parts[partition]).empty()) unmatched.push_back(partition);
        }
        const bool has_match = unmatched.size() < m_parts.size() || !m_facts.omitted.empty();
        std::erase_if(missing, [](const auto& each) {
            const input_part part = input_part::parse(each.first);
            return (part.reads_files() && part.splits == 0) || each.first.starts_with(retry_start);
        });
        std::set<std::uint64_t> first_splits;
        for (const std::size_t each : unmatched) first_splits.insert(input_part::parse(m_parts[each]).first);
        first_splits.erase(0);
        const auto is_read_again = [&](const auto& each) { return first_splits.contains(input_part::parse(each.first).first); };
        bool may_overlap = std::ranges::any_of(missing, is_read_again);
        std::optional<std::string> reread;
        if (m_adds_rows && !missing.empty()) {
            reread = review().reread_file(unmatched, missing);
            if (!reread && !may_overlap) {
                missing.clear();
                m_gone_files = review().warn_of_gone_files(unmatched);
            }
            may_overlap = may_overlap || (reread && m_receipts->has_other_paths());
        }
        if (m_is_repeated && !missing.empty() && !m_may_replace) {  // an earlier stage has given other rows
            leave_committed();
            return {};
        }
        if (m_adds_rows && !has_match && m_committed.write.id.empty() && !may_overlap) {
            if (!missing.empty() || (!m_receipts->inputs().empty() && m_published.empty()))
                review().warn_of_other_input(m_published.empty());
            return {};
        }
        if (!missing.empty() && !m_may_replace) fail_changed_input(reread.value_or(""));
        m_must_repair = m_must_repair || !missing.empty();
        const bool redoes_some =
            !missing.empty() || std::ranges::any_of(m_parts, [this](const std::string& name) { return has_ordered_gap(name); });
        if (m_may_replace && (!has_match || (redoes_some && !m_destination->copies_files()))) {
            if (m_destination->extends()) {
                m_destination->set_extends(false);
                m_destination->check_writable();
            }
            return {};
        }
        if (m_destination->copies_files()) {
            for (const partition_file& file : m_committed.files) m_committed_files[file.partition].push_back(file);
        }
        return m_published;
    }

    void keep_published(std::size_t partition, std::multimap<std::string, std::size_t>& published) {
        const auto found = published.extract(m_parts[partition]);
        if (found.empty() || (m_may_replace && has_ordered_gap(found.key()))) return;
        std::vector<partition_file>& files = m_committed_files[found.mapped()];
        const auto is_intact = [this](const partition_file& file) {
            return (m_destination->target() / file.name).info().size() == file.bytes;
        };
        if (!std::ranges::all_of(files, is_intact)) return;
        for (partition_file& file : m_kept[partition] = std::exchange(files, {}))
            file = {partition, file.name, file.rows, file.bytes, parse_hive_path(file.name), true};
        m_recorded[partition] = m_receipts->failed_in(found.mapped(), found.key());
    }

    void keep_staged(std::size_t partition, accepted_files staged) {
        accepted_files& accepted = m_accepted[partition] = std::move(staged);
        const bool has_moved = accepted.files[0].partition != partition;
        for (partition_file& file : accepted.files) {
            file.partition = partition;
            m_finished[partition] += file.rows;
        }
        if (has_moved) store(staging() / accepted_name(partition), record_text(accepted));
        m_recorded[partition] = accepted.failed;
    }

    /// Adds a partition for each operator in which rows of a finished one have failed. Its name covers those rows.
    void add_retries(std::size_t partition) {
        const auto parent = m_retries.find(partition);
        const std::size_t original = parent == m_retries.end() ? partition : parent->second.original;
        for (const auto& [id, hashes] : m_recorded.at(partition)) {
            std::uint64_t hash = hash_combine(fnv1a(m_parts[partition]), id);
            for (const std::uint64_t each : hashes) hash = hash_combine(hash, each);
            m_retries[m_parts.size()] = {m_parts.size(), original, id, hashes, m_kept.contains(partition)};
            m_parts.push_back(std::string(retry_start) + util::to_hex(hash));
        }
    }

    void issue_receipts() {
        if (!m_receipts || (m_destination->appends() && !m_adds_rows && !m_destination->extends())) return;
        const bool keeps_old = m_destination->appends();
        if (!keeps_old) m_receipts->set_origin(m_record.write.id);
        m_record.write.origin = m_receipts->origin();
        std::optional<std::map<std::size_t, part_receipt>> parts;
        if (std::ranges::any_of(m_parts, [](const std::string& each) { return input_part::parse(each).reads_files(); })) {
            parts.emplace();
            for (const auto& [partition, failed] : m_recorded) {
                if (!keeps_old || !m_kept.contains(partition)) (*parts)[partition] = {m_parts.at(partition), failed};
            }
        }
        m_record.receipts = m_receipts->issue(m_record.write, parts, m_adds_rows ? outcomes() : file_outcomes(), m_adds_rows, keeps_old);
    }

    /// Adds the receipts of a load. A folder that is replaced keeps its earlier ones only if the write has read it, as a compaction does.
    void record_sources() {
        if (m_single_file || (m_adds_rows && m_resume)) return;
        std::vector<std::string>& receipts = m_record.receipts;
        m_record.rewritten = m_sources.rewritten;
        if (m_sources.reads_output && m_destination->copies_files()) {
            const manifest old = m_destination->committed().value_or(manifest{});
            const auto is_kept = [this](const partition_file& file) {
                return file.rows == 0 || m_sources.rewritten.contains(base_name(file.name));
            };
            std::ranges::copy(kept_receipts(old), std::back_inserter(receipts));
            if (!old.receipts.empty() && !std::ranges::all_of(old.files, is_kept)) receipts.push_back(loss_receipt(0));
        }
        if (m_record.write.has_gaps) m_sources.done.clear();
        const bool extends = m_receipts && m_destination->extends() && m_destination->appends();
        std::ranges::move(receipt_book::issue_load(m_sources, extends ? &*m_receipts : nullptr), std::back_inserter(receipts));
    }

    void check_open() const {
        if (!m_open) fail(path(), "the write has already been committed or aborted");
    }

    void check_owner() const {
        const std::optional<write_record> stored = find_record<write_record>(m_destination->record_file());
        if (!stored || stored->run != m_record.run) {
            fail(path(), "another write to this path has started, or the staging folder was removed; run one write at a time");
        }
    }

    /// Returns true if the committed output is that of this plan.
    bool adopt_committed(const std::optional<manifest>& committed, bool may_change) {
        if (!committed) return false;
        if (!is_same_plan(committed->write)) {
            if (may_change) return false;
            fail(path(),
                 "the output already exists and has a different plan or format; set `overwrite` to replace it, or choose another path");
        }
        if (!has_same_code(committed->write)) {
            if (may_change) return false;
            fail(path(), "the output already exists and was made with other functions or arguments; set `overwrite` to replace it");
        }
        m_committed = *committed;
        m_record.write = committed->write;
        for (const partition_file& file : committed->files) m_finished[file.partition] = file.rows;
        m_was_committed = true;
        return true;
    }

    /// A partition whose file is missing or has another size is written again.
    void load_accepted() {
        std::map<std::string, std::int64_t> sizes;
        for (const arrow::fs::FileInfo& entry : staging().entries()) sizes[entry.base_name()] = entry.size();
        for (const auto& [name, size] : sizes) {
            if (!name.starts_with("_accepted-") || !name.ends_with(".json")) continue;
            const auto accepted = read_record<accepted_files>(staging() / name);
            const auto is_intact = [&sizes](const partition_file& file) {
                const auto found = sizes.find(file.name);
                return file.name.empty() || (found != sizes.end() && found->second == file.bytes);
            };
            if (!std::ranges::all_of(accepted.files, is_intact)) continue;
            m_accepted[accepted.files[0].partition] = accepted;
            for (const partition_file& file : accepted.files) m_finished[file.partition] += file.rows;
        }
    }

    void remove_unaccepted() const {
        std::set<std::string> kept{std::string(write_record_name)};
        for (const auto& [partition, accepted] : m_accepted) {
            for (const partition_file& file : accepted.files) kept.insert({file.name, accepted_name(partition)});
        }
        for (const arrow::fs::FileInfo& entry : staging().entries()) {
            if (!kept.contains(entry.base_name())) remove_path(staging() / entry.base_name());
        }
    }

    const std::unique_ptr<destination> m_destination;
    const bool m_single_file;
    const bool m_resume;
    const bool m_adds_rows;
    const bool m_may_replace;
    const output_request m_request;
    write_identity m_own;  // unless it resumes another; only the constructor changes it
    std::vector<std::string> m_earlier_fingerprints;
    bool m_has_other_paths = false;  // than the unfinished write
    bool m_was_committed = false;
    std::map<std::size_t, std::int64_t> m_finished;
    std::atomic<std::uint64_t> m_attempts{0};

    std::mutex m_mutex;  // guards the members below, except the fields of the record that only the constructor sets
    write_record m_record;
    std::map<std::size_t, accepted_files> m_accepted;
    std::vector<std::string> m_parts;
    partition_facts m_facts;
    loaded_files m_sources;             // of this write
    std::set<std::uint64_t> m_doubted;  // with `new_files_only`: the versions of the files whose rows the output may have lost
    std::string m_staged_suffix;
    std::optional<write_record> m_unfinished;  // that was in the staging folder at the start
    manifest m_committed;                      // if the last commit is of this write
    std::optional<receipt_book> m_receipts;
    std::multimap<std::string, std::size_t> m_published;                   // the parts that those name
    std::map<std::size_t, std::vector<partition_file>> m_kept;             // the partitions among them, with the files to publish again
    std::map<std::size_t, std::vector<partition_file>> m_committed_files;  // by their partitions in the earlier run
    std::map<std::size_t, failed_hashes> m_recorded;  // the partitions that no later run repeats, with their failed rows
    std::map<std::size_t, retried_rows> m_retries;    // the partitions that try those of earlier runs again
    code_identity m_kept_code;                        // that has made the rows of earlier runs
    std::vector<std::string> m_warnings;
    std::size_t m_gone_files = 0;    // that it has warned of
    bool m_is_repeated = false;      // a commit has had the same input files
    bool m_was_appended = false;     // and has left no rows to try again
    bool m_must_repair = false;      // the output has lost rows, or has some that the commit removes
    bool m_has_failed_rows = false;  // in this run
    bool m_has_columns = false;
    bool m_has_published = false;  // or tried to
    bool m_open = false;
};

}  // namespace covey::data::detail::io
