// The transaction of a write. Its staging folder holds:
//   _write.json         the write_record
//   _attempt-RUN-P-N.*  attempt N to write partition P; a further number follows if it has a file for each key
//   _data-RUN-P-N.*     the same file once it is accepted (locally)
//   _accepted-P.json    the accepted_files of partition P, if the write is resumable
#pragma once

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
          m_own{.id = random_id(),
                .extension = std::move(extension),
                .fingerprint = request.fingerprint,
                .layout = request.layout,
                .partition_by = request.how.partition_by},
          m_earlier_fingerprints(request.earlier_fingerprints),
          m_record{.write = m_own, .run = random_id()} {
        std::optional<write_record> earlier = find_record<write_record>(m_destination->record_file());
        const std::optional<manifest> settled = earlier ? m_destination->settle(*earlier) : std::nullopt;
        if (!earlier || settled) {
            m_destination->clear_staging();
            earlier.reset();
        }
        // An unfinished append may follow a committed one of the same plan.
        const bool may_be_done = m_resume && !(request.append && earlier);
        if (may_be_done && adopt_committed(settled ? settled : m_destination->committed(), request.overwrite || request.append)) return;
        m_destination->check_writable();
        if (m_resume && earlier) {
            if (!is_same_plan(earlier->write)) {
                fail(path(),
                     "cannot resume, because the unfinished write has a different plan or format; run the original plan to finish "
                     "it, or write without `resume` to discard it");
            }
            m_record.write = earlier->write;
            load_accepted();
        } else {
            if (earlier) m_destination->clear_staging();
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

    void set_inputs(const std::string& fingerprint) override {
        const std::lock_guard lock(m_mutex);
        if (m_record.write.inputs && *m_record.write.inputs != fingerprint) {
            fail(path(), std::string("cannot resume, because the input files have changed since the earlier run, or the options for "
                                     "reading them; restore them, or write "
                                     "without `resume`") +
                             (m_was_committed && !m_destination->appends() ? " and with `overwrite`" : "") + " to start again");
        }
        if (m_was_committed || m_record.write.inputs) return;
        check_open();
        m_record.write.inputs = fingerprint;
        if (!m_resume) return;
        check_owner();
        store(m_destination->record_file(), record_text(m_record));
    }

    std::optional<std::vector<std::string>> finished_parts() const override {
        std::vector<std::string> parts;
        parts.reserve(m_accepted.size());
        for (const auto& entry : m_accepted) parts.push_back(entry.second.input);
        return m_resume && std::ranges::count(parts, std::string()) == 0 ? std::optional(std::move(parts)) : std::nullopt;
    }

    // After a crash in between, a partition may have two records or none. The next run matches them again.
    void set_parts(const std::string& fingerprint, std::vector<std::string> parts) override {
        const std::lock_guard lock(m_mutex);
        check_open();
        check_owner();
        m_parts = std::move(parts);
        std::map<std::string, accepted_files> by_input;
        for (auto& entry : std::exchange(m_accepted, {})) by_input.emplace(entry.second.input, entry.second);
        m_finished.clear();
        for (std::size_t partition = 0; partition < m_parts.size(); ++partition) {
            auto found = by_input.extract(m_parts[partition]);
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
        m_record.write.inputs = fingerprint;
        store(m_destination->record_file(), record_text(m_record));
    }

    std::map<std::size_t, std::int64_t> finished() const override { return m_finished; }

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

    void accept_files(std::size_t partition, const std::vector<written_file>& staged) override {
        const std::lock_guard lock(m_mutex);
        check_open();
        if (m_single_file && partition != 0) fail(path(), "a single file has only partition 0; write to a folder");
        if (m_resume) check_owner();
        accepted_files accepted;
        for (const written_file& each : staged) accepted.files.push_back(take_file(partition, each));
        if (staged.empty()) accepted.files.push_back({.partition = partition});
        if (partition < m_parts.size()) accepted.input = m_parts[partition];
        if (m_resume) store(staging() / accepted_name(partition), record_text(accepted));
        m_accepted[partition] = std::move(accepted);
    }

    void commit() override {
        const std::lock_guard lock(m_mutex);
        if (m_was_committed) return;
        check_open();
        check_owner();
        std::vector<partition_file> files;
        for (const auto& [partition, accepted] : m_accepted) {
            std::ranges::copy_if(accepted.files, std::back_inserter(files), [](const partition_file& file) { return !file.name.empty(); });
        }
        const output_format& how = m_destination->format();
        if (files.empty() && !how.partition_by.empty() && how.format != file_format::delta && !m_record.write.schema.empty()) {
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

private:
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
    const write_identity m_own;  // unless it resumes another
    const std::vector<std::string> m_earlier_fingerprints;
    bool m_was_committed = false;
    std::map<std::size_t, std::int64_t> m_finished;
    std::atomic<std::uint64_t> m_attempts{0};

    std::mutex m_mutex;  // guards the members below, except the fields of the record that only the constructor sets
    write_record m_record;
    std::map<std::size_t, accepted_files> m_accepted;
    std::vector<std::string> m_parts;
    bool m_has_columns = false;
    bool m_has_published = false;  // or tried to
    bool m_open = false;
};

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE void adopt_format(output_request& request) {
    if (!request.append && !(request.overwrite && request.how.format == file_format::delta)) return;
    initialize_arrow();
    const io::location target = io::locate(request.path);
    if (!target.info().IsDirectory()) return;
    std::vector<std::string> keys;
    if (request.how.format != file_format::delta) {
        io::write_identity existing = io::find_manifest(target).value_or(io::manifest{}).write;
        keys = std::move(existing.partition_by);
        request.appended_columns = std::move(existing.schema);
    } else if (const io::writable_table table(target); table.snapshot) {
        if (request.append || request.keeps_partitioning) keys = table.snapshot->partition_columns();
        if (request.overwrite && request.how.change == column_change::none) request.how.change = column_change::replace;
        request.how.table_schema = save_schema(table.snapshot->columns(true));
        if (request.append) request.appended_columns = request.how.table_schema;
    }
    if (request.how.partition_by.empty()) request.how.partition_by = std::move(keys);
}

COVEY_INLINE std::unique_ptr<output_transaction> begin_output(const output_request& request) {
    const bool is_delta = request.how.format == file_format::delta;
    io::location target = io::locate(request.path);
    std::string extension = io::format_extension(request.how.format);
    const bool is_bucket = target.is_remote() && target.native().find('/') == std::string::npos;
    const bool single_file = !is_bucket && !request.path.ends_with('/') && io::format_of(target.path) == request.how.format;
    if (request.how.format == file_format::parquet || is_delta) {
        io::parquet_codec(request.how.compression);
    } else if (const io::stream_codec* codec = io::output_codec(request.how, single_file ? target.path : "")) {
        extension += codec->extension;
    }
    if (single_file && io::codec_of(target.path) != io::codec_of(extension)) {
        io::fail(target.path, "the name does not match the compression; end it in " + extension);
    }
    if (single_file && request.resume) io::fail(target.path, "a single file cannot be resumed; write to a folder, or leave out `resume`");
    if (single_file && (request.append || !request.how.partition_by.empty())) {
        io::fail(target.path, "`append` and `partition_by` need a folder, but this path names one file; leave out its extension");
    }
    if (request.append && request.overwrite) io::fail(target.path, "a write cannot both `append` and `overwrite`; set one of them");
    if (request.how.change == column_change::add && !(is_delta && request.append)) {
        io::fail(target.path, "`add_columns` needs `append` and a Delta table; leave it out");
    }
    std::unique_ptr<io::destination> to = is_delta ? std::make_unique<io::delta_destination>(std::move(target), request)
                                                   : std::make_unique<io::destination>(std::move(target), single_file, request);
    return std::make_unique<io::staged_output>(request, std::move(to), single_file, std::move(extension));
}

}  // namespace covey::data::detail
