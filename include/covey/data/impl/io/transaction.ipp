// The transaction of a write. Its staging folder holds:
//   _write.json         the write_record
//   _attempt-RUN-P-N.*  attempt N to write partition P; a further number follows if it has a file for each key
//   _data-RUN-P-N.*     the same file once it is accepted (locally)
//   _accepted-P.json    the accepted_files of partition P, if the write is resumable
#pragma once

#include <covey/data/detail/input_parts.hpp>
#include <covey/data/impl/io/delta_destination.ipp>
#include <covey/data/impl/io/partitioned_writer.ipp>
#include <covey/util/assert.hpp>

#include <atomic>
#include <mutex>

namespace covey::data::detail::io {

class staged_output final : public output_transaction {
public:
    staged_output(const output_request& request, std::unique_ptr<destination> to, bool single_file, std::string extension)
        : m_destination(std::move(to)),
          m_single_file(single_file),
          m_resume(request.resume),
          m_adds_rows(request.append && !request.replaces),
          m_may_replace(request.overwrite || request.replaces),
          m_has_hidden_arguments(request.has_hidden_arguments),
          m_own{.id = random_id(),
                .extension = std::move(extension),
                .fingerprint = request.fingerprint,
                .layout = request.layout,
                .partition_by = request.how.partition_by,
                .code = request.code},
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
        if (may_be_done && adopt_committed(settled ? settled : m_destination->committed(), request.overwrite || request.append)) return;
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
        remove_unaccepted();
        sync_path(staging());  // the new record must never be found with the old partitions
        m_record.write = m_own;
        store(m_destination->record_file(), record_text(m_record));
    }

    void compare_inputs(const std::vector<std::string>& fingerprints) override {
        const std::lock_guard lock(m_mutex);
        COVEY_ASSERT(m_resume);
        const auto is_current = [&fingerprints](const std::string& each) { return std::ranges::count(fingerprints, each) != 0; };
        if (m_was_committed) m_kept_code = m_committed.write.code;
        if (m_was_committed && is_current(m_committed.write.inputs.value_or(fingerprints.back()))) return warn_of_kept_work();
        read_receipts();
        if (m_adds_rows && std::ranges::any_of(m_receipts->inputs(), is_current)) {
            warn("nothing is appended, because an earlier run of this write has appended the same input");
            close();
            m_was_committed = true;
            return warn_of_kept_work();
        }
        m_published = m_receipts->parts();
        if (m_was_committed && m_published.empty() && !m_may_replace) fail_changed_input();
        m_destination->set_extends(!m_published.empty());
        if (std::exchange(m_was_committed, false)) {
            m_finished.clear();
            m_record.write = m_own;
            open();
        }
        const std::vector<std::string> layouts = m_receipts->layouts();
        if (!layouts.empty() && m_accepted.empty()) m_record.write.layout = layouts.front();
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

    // After a crash in between, a partition may have two records or none. The next run matches them again.
    void set_parts(const std::string& fingerprint, std::vector<std::string> parts, const std::string& staged_suffix) override {
        const std::lock_guard lock(m_mutex);
        check_open();
        check_owner();
        m_parts = std::move(parts);
        m_staged_suffix = staged_suffix;
        match_published();
        std::map<std::string, accepted_files> by_input;
        for (auto& entry : std::exchange(m_accepted, {})) by_input.emplace(entry.second.input, entry.second);
        m_finished.clear();
        for (std::size_t partition = 0; partition < m_parts.size(); ++partition) {
            if (m_kept.contains(partition)) {
                m_finished[partition] = 0;
                continue;
            }
            auto found = by_input.extract(m_parts[partition] + m_staged_suffix);
            if (found.empty()) continue;
            accepted_files& accepted = m_accepted[partition] = std::move(found.mapped());
            const bool has_moved = accepted.files[0].partition != partition;
            for (partition_file& file : accepted.files) {
                file.partition = partition;
                m_finished[partition] += file.rows;
            }
            if (has_moved) store(staging() / accepted_name(partition), record_text(accepted));
        }
        remove_unaccepted();
        if (!m_accepted.empty() && (m_kept.empty() || m_record.write.code.program != m_own.code.program)) m_kept_code = m_record.write.code;
        if (!m_finished.empty()) warn_of_kept_work();
        m_record.write.code = m_finished.empty() || m_kept_code.program.empty() ? m_own.code : m_kept_code;
        if (!m_kept.empty() && m_destination->copies_files()) m_record.write.schema = m_committed.write.schema;
        m_record.write.inputs = fingerprint;
        store(m_destination->record_file(), record_text(m_record));
    }

    std::map<std::size_t, std::int64_t> finished() const override { return m_finished; }

    skipped_counts skipped_earlier() const override {
        skipped_counts total;
        for (const auto& entry : m_accepted) {
            for (const auto& [id, rows] : entry.second.skipped) total[id] += rows;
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
        if (finished != nullptr && !finished->Equals(*load_schema(columns))) {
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
        accepted_files accepted{.skipped = errors.skipped};
        for (const written_file& each : staged) accepted.files.push_back(take_file(partition, each));
        if (staged.empty()) accepted.files.push_back({.partition = partition});
        if (partition < m_parts.size()) accepted.input = m_parts[partition] + m_staged_suffix;
        if (m_resume && !errors.is_total) store(staging() / accepted_name(partition), record_text(accepted));
        m_accepted[partition] = std::move(accepted);
    }

    void commit() override {
        const std::lock_guard lock(m_mutex);
        if (m_was_committed) return;
        check_open();
        check_owner();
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

    void abort() noexcept override {
        const std::lock_guard lock(m_mutex);
        close();
    }

private:
    /// Takes over the staging folder, with the partitions of the unfinished write if it is the same.
    void open() {
        m_destination->check_writable();
        if (m_resume && m_unfinished && !is_same_plan(m_unfinished->write)) {
            fail(path(),
                 "cannot resume, because the unfinished write has a different plan or format; run the original plan to finish "
                 "it, or write without `resume` to discard it");
        }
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
        if (m_kept_code.program != m_own.code.program) warn("the program has changed" + effect);
        if (m_has_hidden_arguments) warn("an argument is an object, an actor or an address, whose contents cannot be compared" + effect);
    }

    [[noreturn]] void fail_changed_input() const {
        const bool is_complete = !m_committed.write.id.empty();
        fail(path(), std::string("cannot resume, because the input files have changed since the earlier run, or the options for "
                                 "reading them; restore them, or write without `resume`") +
                         (is_complete && !m_adds_rows ? " and with `overwrite`" : "") + " to start again");
    }

    void read_receipts() {
        std::vector<std::string> fingerprints = m_earlier_fingerprints;
        fingerprints.push_back(m_own.fingerprint);
        const bool follows_commit = m_adds_rows || (m_was_committed && !m_committed.write.origin.empty());
        m_receipts.emplace(follows_commit ? m_destination->receipts() : std::vector<std::string>(), fingerprints, m_own.code);
        if (m_adds_rows) {
            m_kept_code = m_receipts->find_append();
        } else {
            m_receipts->set_origin(m_committed.write.origin);
        }
    }

    /// Finds the partitions that are in the output already.
    void match_published() {
        if (!m_receipts) return;
        std::multimap<std::string, std::size_t> missing = m_published;
        std::map<std::size_t, std::size_t> numbers;  // in the earlier run
        for (std::size_t partition = 0; partition < m_parts.size(); ++partition) {
            if (const auto found = missing.extract(m_parts[partition])) numbers[partition] = found.mapped();
        }
        std::erase_if(missing, [](const auto& each) {
            const input_part part = input_part::parse(each.first);
            return part.reads_files() && part.splits == 0;
        });
        std::set<std::uint64_t> first_splits;
        for (const std::string& each : m_parts) first_splits.insert(input_part::parse(each).first);
        first_splits.erase(0);
        const auto is_read_again = [&](const auto& each) { return first_splits.contains(input_part::parse(each.first).first); };
        if (m_adds_rows && numbers.empty() && m_committed.write.id.empty() && std::ranges::none_of(missing, is_read_again)) {
            if (!m_receipts->inputs().empty()) warn("this write has appended other input before, and now appends all of its current input");
            return;
        }
        if (!missing.empty() && !m_may_replace) fail_changed_input();
        if (!missing.empty() && !m_destination->copies_files()) numbers.clear();
        if (numbers.empty() && m_may_replace && m_destination->extends()) {
            m_destination->set_extends(false);
            m_destination->check_writable();
        }
        std::map<std::size_t, std::vector<partition_file>> files;
        if (m_destination->copies_files()) {
            for (const partition_file& file : m_committed.files) files[file.partition].push_back(file);
        }
        const auto is_intact = [this](const partition_file& file) {
            return (m_destination->target() / file.name).info().size() == file.bytes;
        };
        for (const auto& [partition, number] : numbers) {
            if (!std::ranges::all_of(files[number], is_intact)) continue;
            for (partition_file& file : m_kept[partition] = std::move(files[number]))
                file = {partition, file.name, file.rows, file.bytes, parse_hive_path(file.name), true};
        }
    }

    void issue_receipts() {
        if (!m_receipts || (m_destination->appends() && !m_adds_rows && !m_destination->extends())) return;
        const bool keeps_old = m_destination->appends();
        if (!keeps_old) m_receipts->set_origin(m_record.write.id);
        m_record.write.origin = m_receipts->origin();
        const bool reads_files =
            std::ranges::any_of(m_parts, [](const std::string& each) { return input_part::parse(each).reads_files(); });
        std::map<std::size_t, std::string> parts;
        for (std::size_t partition = 0; reads_files && partition < m_parts.size(); ++partition) {
            if (!keeps_old || !m_kept.contains(partition)) parts[partition] = m_parts[partition];
        }
        m_record.receipts = m_receipts->issue(m_record.write, parts, m_adds_rows, keeps_old);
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
    const bool m_has_hidden_arguments;
    const write_identity m_own;  // unless it resumes another
    const std::vector<std::string> m_earlier_fingerprints;
    bool m_was_committed = false;
    std::map<std::size_t, std::int64_t> m_finished;
    std::atomic<std::uint64_t> m_attempts{0};

    std::mutex m_mutex;  // guards the members below, except the fields of the record that only the constructor sets
    write_record m_record;
    std::map<std::size_t, accepted_files> m_accepted;
    std::vector<std::string> m_parts;
    std::string m_staged_suffix;
    std::optional<write_record> m_unfinished;  // that was in the staging folder at the start
    manifest m_committed;                      // if the last commit is of this write
    std::optional<receipt_book> m_receipts;
    std::multimap<std::string, std::size_t> m_published;        // the parts that those name
    std::map<std::size_t, std::vector<partition_file>> m_kept;  // the partitions among them, with the files to publish again
    code_identity m_kept_code;                                  // that has made the rows of earlier runs
    std::vector<std::string> m_warnings;
    bool m_has_columns = false;
    bool m_has_published = false;  // or tried to
    bool m_open = false;
};

}  // namespace covey::data::detail::io
