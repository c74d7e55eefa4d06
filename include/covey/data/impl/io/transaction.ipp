// The transaction of a write. Its staging folder holds:
//   _write.json         the write_record
//   _attempt-RUN-P-N.*  attempt N to write partition P; a further number follows if it has a file for each key
//   _data-RUN-P-N.*     the same file once it is accepted (locally)
//   _accepted-P.json    the accepted_files of partition P, if the write is resumable
#pragma once

#include <covey/data/detail/input_parts.hpp>
#include <covey/data/impl/io/delta_destination.ipp>
#include <covey/data/impl/io/partitioned_writer.ipp>

#include <atomic>
#include <mutex>

namespace covey::data::detail::io {

class staged_output final : public output_transaction {
public:
    staged_output(const output_request& request, std::unique_ptr<destination> to, bool single_file, std::string extension)
        : m_destination(std::move(to)),
          m_single_file(single_file),
          m_resume(request.resume),
          m_record{.write = {.id = random_id(),
                             .extension = std::move(extension),
                             .fingerprint = request.fingerprint,
                             .layout = request.layout,
                             .partition_by = request.how.partition_by,
                             .code = request.code,
                             .engine = request.engine},
                   .run = random_id()} {
        std::optional<write_record> unfinished = find_record<write_record>(m_destination->record_file());
        if (!unfinished || m_destination->settle(*unfinished)) {
            m_destination->clear_staging();
            unfinished.reset();
        }
        if (m_resume && !request.append && !request.overwrite) m_committed = m_destination->committed();
        m_committed ? check_finished(*m_committed) : open(unfinished);
    }

    ~staged_output() override { abort(); }

    bool is_single_file() const override { return m_single_file; }
    std::string layout() const override { return m_record.write.layout; }
    bool is_committed() const override { return m_committed.has_value(); }
    ledger read_ledger() override { return m_destination->read_ledger(); }
    bool has_rows() const override { return m_destination->has_rows(); }

    void set_inputs(const std::string& fingerprint) override {
        const std::lock_guard lock(m_mutex);
        if (m_committed && m_committed->write.inputs.value_or(fingerprint) != fingerprint) {
            fail_finished("its input files have changed, or the options for reading them",
                          ", or `append` and `new_files_only` to add the new files");
        }
        m_record.write.inputs = fingerprint;
    }

    std::vector<std::string> finished_parts() const override {
        return vector_of(m_accepted, [](const auto& entry) { return entry.second.input; });
    }

    // After a crash in between, a partition may have two records or none. The next run matches them again.
    void set_parts(std::vector<std::string> parts, const std::string& suffix, bool is_ordered) override {
        const std::lock_guard lock(m_mutex);
        check_open();
        check_owner();
        m_parts = std::move(parts);
        m_suffix = suffix;
        std::map<std::string, accepted_files> by_input;
        for (auto& entry : std::exchange(m_accepted, {})) by_input.emplace(entry.second.input, entry.second);
        m_finished.clear();
        for (std::size_t partition = 0; partition < m_parts.size(); ++partition) {  // each may add retries
            auto found = by_input.extract(m_parts[partition] + m_suffix);
            const bool has_order =
                is_ordered && !input_part::parse(m_parts[partition]).reads_files() && !m_parts[partition].starts_with(retry_start);
            if (found.empty() || (has_order && !found.mapped().failed.empty())) continue;
            keep_staged(partition, std::move(found.mapped()));
            add_retries(partition);
        }
        remove_unaccepted();
        if (m_accepted.empty()) m_record.write.pool_columns.clear();
        if (m_accepted.empty()) m_record.write.schema.clear();
        store(m_destination->record_file(), record_text(m_record));
    }

    std::map<std::size_t, failed_hashes> failures() const override {
        std::map<std::size_t, failed_hashes> all;
        for (const auto& [partition, accepted] : m_accepted) {
            if (m_finished.contains(partition) && !m_parts.empty()) continue;  // its retries have the rows that still fail
            for (const auto& [id, hashes] : accepted.failed) std::ranges::copy(hashes, std::back_inserter(all[original_of(partition)][id]));
        }
        return all;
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

    std::map<std::uint32_t, std::string> pool_columns() const override { return m_record.write.pool_columns; }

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
        accepted_files accepted{.skipped = errors.skipped, .failed = errors.failed};
        for (const written_file& each : staged) accepted.files.push_back(take_file(partition, each));
        if (staged.empty()) accepted.files.push_back({.partition = partition});
        if (partition < m_parts.size()) accepted.input = m_parts[partition] + m_suffix;
        if (m_resume && !errors.is_total) store(staging() / accepted_name(partition), record_text(accepted));
        m_accepted[partition] = std::move(accepted);
    }

    void commit(const ledger_change& change) override {
        const std::lock_guard lock(m_mutex);
        if (m_committed) return;
        check_open();
        check_owner();
        m_record.write.has_gaps = m_has_failed_rows || !failures().empty();
        std::vector<partition_file> files;
        for (const auto& entry : m_accepted)
            std::ranges::copy_if(entry.second.files, std::back_inserter(files),
                                 [](const partition_file& file) { return !file.name.empty(); });
        const auto is_filled = [](const partition_file& file) { return file.rows != 0; };
        if (m_destination->request().is_feed() && change.added.empty() && std::ranges::none_of(files, is_filled)) {
            m_accepted.clear();
            return close();
        }
        const output_format& how = m_destination->format();
        if (files.empty() && !m_single_file && how.format != file_format::delta && !m_record.write.schema.empty()) {
            // A file without rows keeps the columns.
            const std::string empty = stage(0);
            open_writer({how.format, how.compression, how.csv}, empty, load_schema(m_record.write.schema), 0)->finish();
            files.push_back(take_file(0, {empty}));
        }
        if (std::ranges::any_of(files, is_filled)) {
            std::erase_if(files, std::not_fn(is_filled));
        } else if (!files.empty()) {
            files.resize(1);
        }
        if (m_single_file && files.empty()) fail(path(), "cannot commit, because no file was written");
        m_has_published = true;
        m_destination->publish(m_record, std::move(files), change);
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
    bool has_same_plan(const write_identity& other) const {
        const write_identity& own = m_record.write;
        return other.fingerprint == own.fingerprint && other.extension == own.extension && other.engine == own.engine;
    }

    [[noreturn]] void fail_finished(const std::string& cause, const std::string& other_choice = {}) const {
        fail(path(), "the output already exists, and " + cause +
                         "; `resume` only continues an unfinished write, so set `overwrite` to compute it again" + other_choice);
    }

    /// Throws unless the output is what this write would make.
    void check_finished(const manifest& last) const {
        const std::string keep = ", or `if_changed` to `keep` to leave it as it is";
        if (!has_same_plan(last.write)) fail_finished("was made with a different plan or format");
        if (!m_destination->is_intact(last)) fail_finished("some of its files are missing or changed");
        if (m_destination->request().if_changed == changed_write::keep) return;
        if (last.write.code != m_record.write.code)
            fail_finished("was made by another program, or with other Python code or arguments", keep);
        if (last.write.has_gaps) fail_finished("lacks rows that have failed", keep);
    }

    /// Returns true if the partitions of an unfinished write are kept. Throws if the user has to choose.
    bool continues(const write_identity& begun) const {
        const changed_write choice = m_destination->request().if_changed;
        const bool is_same_plan = has_same_plan(begun);
        if (is_same_plan && (begun.code == m_record.write.code || choice == changed_write::keep)) return true;
        if (choice == changed_write::restart) return false;
        fail(path(), std::string("cannot resume, because the unfinished write has ") +
                         (is_same_plan
                              ? "another program, or other Python code or arguments; set `if_changed` to `keep` if its rows are still right"
                              : "a different plan, format or version of covey; finish it with the program that began it") +
                         ". To discard its work, set `if_changed` to `restart`, or remove " + staging().path);
    }

    /// Takes over the staging folder, with the partitions of the unfinished write if it is the same.
    void open(const std::optional<write_record>& unfinished) {
        m_destination->check_writable();
        if (m_resume && unfinished) load_accepted();
        if (!m_accepted.empty() && continues(unfinished.value().write)) {
            const code_identity code = std::exchange(m_record.write, unfinished.value().write).code;
            m_record.write.code = code;
        } else {
            m_accepted.clear();
            m_finished.clear();
            if (unfinished) m_destination->clear_staging();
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

    void keep_staged(std::size_t partition, accepted_files staged) {
        accepted_files& accepted = m_accepted[partition] = std::move(staged);
        const bool has_moved = accepted.files[0].partition != partition;
        for (partition_file& file : accepted.files) {
            file.partition = partition;
            m_finished[partition] += file.rows;
        }
        if (has_moved) store(staging() / accepted_name(partition), record_text(accepted));
    }

    std::size_t original_of(std::size_t partition) const {
        const auto retry = m_retries.find(partition);
        return retry == m_retries.end() ? partition : retry->second.original;
    }

    /// Adds a partition for each operator in which rows of a finished one have failed. Its name covers those rows.
    void add_retries(std::size_t partition) {
        const std::size_t original = original_of(partition);
        for (const auto& [id, hashes] : m_accepted.at(partition).failed) {
            std::uint64_t hash = hash_combine(fnv1a(m_parts[partition]), id);
            for (const std::uint64_t each : hashes) hash = hash_combine(hash, each);
            m_retries[m_parts.size()] = {m_parts.size(), original, id, hashes, m_parts[original].starts_with(retry_start)};
            m_parts.push_back(std::string(retry_start) + util::to_hex(hash));
        }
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
    std::optional<manifest> m_committed;  // if the write is finished
    std::map<std::size_t, std::int64_t> m_finished;
    std::atomic<std::uint64_t> m_attempts{0};

    std::mutex m_mutex;  // guards the members below, except the fields of the record that only the constructor sets
    write_record m_record;
    std::map<std::size_t, accepted_files> m_accepted;
    std::vector<std::string> m_parts;
    std::string m_suffix;
    std::map<std::size_t, retried_rows> m_retries;  // the partitions that try rows of finished ones again
    bool m_has_failed_rows = false;                 // before the last stage
    bool m_has_columns = false;
    bool m_has_published = false;  // or tried to
    bool m_open = false;
};

}  // namespace covey::data::detail::io
