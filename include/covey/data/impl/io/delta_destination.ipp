// How staged files become a version of a Delta table: they get names of their own, and a commit in the log adds them.
#pragma once

#include <covey/data/impl/io/delta_ledger.ipp>
#include <covey/data/impl/io/delta_partitions.ipp>
#include <covey/data/impl/io/delta_rows.ipp>
#include <covey/data/impl/io/destination.ipp>
#include <covey/storage/backend.hpp>

#include <random>
#include <thread>

namespace covey::data::detail::io {

inline constexpr std::string_view delta_file_ending = "-covey.parquet";

/// Converts a map of a commit or a checkpoint to an object.
inline nlohmann::json delta_map(const nlohmann::json& map) {
    nlohmann::json object = map.is_object() ? map : nlohmann::json::object();
    for (std::size_t i = 0; map.is_array() && i < map.size(); ++i) object[map[i].at("key").get<std::string>()] = map[i].at("value");
    return object;
}

/// A table that covey may write to.
class writable_table {
public:
    /// Throws if the table exists and asks something of its writers that covey does not do.
    explicit writable_table(const location& table) : log(table / delta_log_name), version(log.latest) {
        if (version < 0) return;
        snapshot.emplace(read_snapshot(table, log, version));
        snapshot->files();  // throws unless it can be read
        if (const std::string what = unsupported_feature(*snapshot); !what.empty()) {
            fail(table.path,
                 "cannot write to the Delta table, because it uses " + what + "; remove that from the table, or write to another");
        }
    }

    bool has_rows() const { return snapshot && !snapshot->live_files().empty(); }

    delta_log log;
    std::int64_t version;
    std::optional<delta_snapshot> snapshot;

private:
    static std::string unsupported_feature(const delta_snapshot& table) {
        // Each asks nothing of a writer that adds and removes whole files, unless the table has one of the settings below.
        static const std::set<std::string> known{"appendOnly",          "changeDataFeed", "checkConstraints", "columnMapping",
                                                 "deletionVectors",     "domainMetadata", "generatedColumns", "identityColumns",
                                                 "invariants",          "timestampNtz",   "typeWidening",     "v2Checkpoint",
                                                 "vacuumProtocolCheck", "variantType"};
        const nlohmann::json& version = json_member(table.protocol(), "minWriterVersion");
        if (!version.is_number_unsigned() || version > 7) return "writer version " + version.dump();
        for (const nlohmann::json& feature : json_member(table.protocol(), "writerFeatures")) {
            if (!feature.is_string() || !known.contains(feature.get<std::string>())) return "the table feature " + feature.dump();
        }
        if (table.column_mapping() != "none") return "column mapping";
        const nlohmann::json settings = delta_map(json_member(table.metadata(), "configuration"));
        for (const auto& setting : settings.items()) {
            if (setting.key().starts_with("delta.constraints.")) return "the constraint " + setting.key();
        }
        const std::string schema = table.metadata().at("schemaString").get<std::string>();
        for (const std::string key :
             {"delta.invariants", "delta.generationExpression", "delta.identity.start", "__CHAR_VARCHAR_TYPE_STRING"}) {
            if (schema.find(in_quotes(key)) != std::string::npos) return "a column with " + key;
        }
        return {};
    }
};

class delta_destination final : public destination {
public:
    /// Each write has a staging folder of its own, so that any number can run at once. That of a resumable one is named after its feed
    /// or the partitions that it replaces.
    delta_destination(location table, const output_request& request)
        : destination(std::move(table), false, request), m_replaces(request.replaces) {
        remove_abandoned_staging();
        const std::string name = request.is_feed() ? "feed " + request.feed : m_replaces ? "where " + m_replaces->text() : "";
        add_to_staging_name(request.resume ? std::string(resume_suffix) + util::to_hex(fnv1a(name)) : "-run-" + random_id());
    }

    ledger read_ledger() override {
        const writable_table table(target());
        ledger all = contents_of(ledger_in(table), table);
        m_first_feed = feed_in(all);
        return all;
    }
    bool has_rows() const override { return writable_table(target()).has_rows(); }

    /// Finds covey's last commit. Those of other writers may follow it.
    std::optional<manifest> committed() const override { return find_commit({}); }
    std::optional<manifest> published(const std::string& id) const override { return find_commit(id); }

    void check_writable() override {
        if (target().info().IsFile()) fail(target().path, "a Delta table is a folder, but this is a file; choose another path");
        const writable_table table(target());
        m_first_version = table.version;
        check_table(table);
        if (table.snapshot) {
            m_first_replaced = replaced_files(table);
            return;
        }
        if (m_replaces && !m_replaces->columns().empty() && format().partition_by.empty()) {
            fail(target().path,
                 "cannot replace partitions, because there is no Delta table; check the path, or set `partition_by` to create one");
        }
        for (const auto& [name, entry] : entries(true)) {
            if (!entry.IsFile() || name.ends_with(delta_file_ending)) continue;  // a first commit that failed may have left those
            if (name.starts_with(delta_log_name) || base_name(name).starts_with(".covey-tmp-")) continue;  // another writer's first
            if (appends() && writable_table(target()).snapshot) return;
            fail(target().path, "the folder has " + in_quotes(name) + ", but is not a Delta table; move that away, or choose another path");
        }
    }

    std::string columns_with(const std::string& schema) const override {
        return save_schema(delta_converter(*load_schema(schema), format()).schema());
    }

    /// An append follows the commits that other writers have made meanwhile. It loses a version only to a writer that succeeds.
    void publish(write_record& record, std::vector<partition_file> staged, const ledger_change& change) const override {
        constexpr std::uint64_t attempts_max = 500;
        constexpr util::backoff pauses{std::chrono::milliseconds(2), std::chrono::milliseconds(1000)};
        const schema_ptr written = load_schema(record.write.schema);
        check_new_partitions(written, staged);
        std::random_device random;
        std::string additions;
        std::int64_t time = 0;
        for (std::uint64_t attempt = 0; attempt < attempts_max; ++attempt) {
            const writable_table table(target());
            const std::int64_t now =
                std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
            check_table(table);
            check_columns(table, written);
            const std::string actions = begin_commit(table, record.write, now);
            if (attempt == 0) {
                create_folder(target() / delta_log_name);
                additions = add_files(record.write.id, staged, now);
                if (!staged.empty() && staged[0].rows != 0) time = now;
            }
            if (commit(table, record.write.id, time, actions + additions, change)) return;
            std::this_thread::sleep_for(pauses.at(attempt, random()));
        }
        fail(target().path, "cannot commit, because other writers keep changing the Delta table; write again");
    }

private:
    static constexpr std::string_view resume_suffix = "-resume-";
    /// So many of the latest commits are searched for a write.
    static constexpr std::size_t delta_commits_max = 1000;

    delta_ledger ledger_in(const writable_table& table) const { return {target(), table.log, table.snapshot ? &*table.snapshot : nullptr}; }

    ledger contents_of(const delta_ledger& stored, const writable_table& table) const {
        return stored.exists() || !table.snapshot ? stored.contents() : ledger_of_receipts(table.snapshot->receipts(), request());
    }

    feed_record feed_in(const ledger& all) const {
        const auto found = all.feeds.find(request().feed);
        return found == all.feeds.end() ? feed_record() : found->second;
    }

    /// Makes the next version, with its part of the ledger. Returns false if another writer has made it.
    bool commit(const writable_table& table, const std::string& id, std::int64_t time, const std::string& actions,
                const ledger_change& change) const {
        const std::string name = commit_name(table.version + 1);
        if (change.added.empty() && !change.replaces_rows) return create(name, actions);
        const delta_ledger stored = ledger_in(table);
        ledger before = contents_of(stored, table);
        if (m_first_feed && feed_in(before) != *m_first_feed) fail_changed();
        const bool is_whole = change.replaces_rows || !stored.exists() || stored.is_replaced() || before.empty();
        ledger added = is_whole ? change.applied_to(std::move(before), table.has_rows()) : change.added;
        if (added.empty()) return create(name, actions);
        const std::string segment = stored.prepare(table.version + 1, id, time, std::move(added), is_whole);
        const bool is_committed = create(name, actions);
        stored.settle(segment, is_committed);
        return is_committed;
    }

    /// Removes what killed writes have left, unless they can be resumed.
    void remove_abandoned_staging() const try {
        const auto limit = std::chrono::system_clock::now() - std::chrono::weeks(1);
        const std::string prefix = base_name(staging().path) + "-";
        for (const arrow::fs::FileInfo& entry : staging().parent().entries()) {
            if (!entry.IsDirectory() || !entry.base_name().starts_with(prefix)) continue;
            if (entry.base_name().substr(prefix.size() - 1).starts_with(resume_suffix)) continue;
            const location folder = staging().parent() / entry.base_name();
            const std::vector<arrow::fs::FileInfo> files = folder.entries();
            if (!files.empty() && std::ranges::all_of(files, [&limit](const auto& file) { return file.mtime() < limit; }))
                remove_path(folder);
        }
    } catch (const data_error&) {
        return;  // they may be another user's
    }

    /// Searches the latest commits for the write with this id, or for any write of covey's if it is empty.
    std::optional<manifest> find_commit(const std::string& id) const {
        const delta_log log(target() / delta_log_name);
        std::size_t read = 0;
        for (auto commit = log.commits.rbegin(); commit != log.commits.rend() && read < delta_commits_max; ++commit, ++read) {
            const nlohmann::json info = commit_info(commit->second);
            const nlohmann::json& write = json_member(info, "coveyWrite");
            if (write.is_null()) continue;
            try {
                manifest found;
                decode(write, found.write);
                if (id.empty() || found.write.id == id) return found;
            } catch (const std::exception& error) {
                fail(commit->second.path, std::string("the Delta log is damaged (") + error.what() + "); restore the file");
            }
        }
        return std::nullopt;
    }

    static std::string line(const char* kind, const nlohmann::json& action) {
        try {
            return nlohmann::json{{kind, action}}.dump() + "\n";
        } catch (const nlohmann::json::exception&) {
            throw data_error("cannot write a Delta table with a column name or partition value that is not UTF-8; replace it");
        }
    }

    [[noreturn]] void fail_changed() const {
        fail(target().path, "another writer has changed the Delta table during this write; write again");
    }

    void check_table(const writable_table& table) const {
        if (!table.snapshot && format().table_schema.empty()) return;
        if (!appends() && !overwrites()) fail_exists();
        if (!table.snapshot || (overwrites() && table.version != m_first_version)) fail_changed();
        const std::vector<std::string> keys = table.snapshot->partition_columns();
        if (appends() && !is_same_partitioning(keys, format().partition_by)) fail_partitioning(target(), keys);
        const std::string is_append_only =
            delta_entry(json_member(table.snapshot->metadata(), "configuration"), "delta.appendOnly").value_or("");
        if ((overwrites() || m_replaces) && arrow::internal::AsciiEqualsCaseInsensitive(is_append_only, "true")) {
            fail(target().path, "cannot overwrite the Delta table, because it has delta.appendOnly; append to it, or choose another path");
        }
    }

    /// Throws unless the written files fit the table as it is now. Another writer may have created it, or added columns.
    void check_columns(const writable_table& table, const schema_ptr& written) const {
        if (!table.snapshot || written == nullptr) return;
        const schema_ptr current = table.snapshot->columns(true);
        const schema_ptr first = format().table_schema.empty() ? arrow::schema(arrow::FieldVector{}) : load_schema(format().table_schema);
        if (current->Equals(*first)) return;
        if (overwrites()) fail_changed();
        for (const auto& field : current->fields()) {
            const int index = find_column(*written, field->name());
            const auto own = index < 0 ? nullptr : written->field(index);
            const auto checked = first->GetFieldByName(field->name());
            const bool fits = own == nullptr ? field->nullable() : field->Equals(own) || (checked != nullptr && field->Equals(checked));
            if (!fits || (own != nullptr && !own->type()->Equals(*without_requirements(field->type())))) fail_changed();
        }
        for (const auto& field : written->fields()) {
            const bool is_added = format().change == column_change::add && find_column(*first, field->name()) < 0;
            if (!is_added && find_column(*current, field->name()) < 0) fail_changed();
        }
    }

    void check_new_partitions(const schema_ptr& written, const std::vector<partition_file>& staged) const {
        if (!m_replaces || written == nullptr) return;
        partition_condition condition(target(), *m_replaces, *written, format().partition_by);
        for (const partition_file& file : staged) {
            if (condition.matches({.path = target().path, .partition_values = file.values})) continue;
            fail(target().path, "cannot replace the partitions where " + m_replaces->text() + ", because there are new rows for " +
                                    hive_folders(file.values) + "; filter them out, or widen the condition");
        }
    }

    /// Returns the paths of the files that the write removes, each with the number of its deleted rows.
    std::map<std::string, nlohmann::json> replaced_files(const writable_table& table) const {
        std::map<std::string, nlohmann::json> found;
        if (!overwrites() && !m_replaces) return found;
        std::optional<partition_condition> condition;
        if (m_replaces) condition.emplace(target(), *m_replaces, *table.snapshot->columns(false), table.snapshot->partition_columns());
        const listing all = table.snapshot->files();
        for (const input_file& file : all.files) {
            if (condition && !condition->matches(file)) continue;
            found[file.path] = json_member(table.snapshot->live_files().at(file.path).deletions, "cardinality");
        }
        return found;
    }

    /// Returns the actions before those that add files.
    std::string begin_commit(const writable_table& table, write_identity write, std::int64_t now) const {
        const schema_ptr schema = load_schema(std::exchange(write.schema, {}));
        const nlohmann::json parameters{{"mode", overwrites() || m_replaces ? "Overwrite" : appends() ? "Append" : "ErrorIfExists"}};
        std::string actions = line("commitInfo", {{"timestamp", now},
                                                  {"operation", "WRITE"},
                                                  {"operationParameters", parameters},
                                                  {"engineInfo", "covey"},
                                                  {"coveyWrite", encode(write)}});
        if (schema != nullptr) {
            actions += define_table(table, *schema, now);
        } else if (!table.snapshot || !appends()) {
            fail(target().path, "cannot create a Delta table, because the empty input has no columns; give it a row type");
        }
        if (!table.snapshot) return actions;
        const std::map<std::string, nlohmann::json> replaced = replaced_files(table);
        if (replaced != m_first_replaced) fail_changed();
        for (const auto& entry_of_file : replaced) {
            const delta_snapshot::live_file& file = table.snapshot->live_files().at(entry_of_file.first);
            nlohmann::json remove{{"path", file.uri},
                                  {"deletionTimestamp", now},
                                  {"dataChange", true},
                                  {"extendedFileMetadata", true},
                                  {"partitionValues", delta_map(file.partition_values)},
                                  {"size", file.size}};
            for (const auto& entry : file.deletions.items()) {
                if (!entry.value().is_null()) remove["deletionVector"][entry.key()] = entry.value();
            }
            actions += line("remove", remove);
        }
        return actions;
    }

    static bool is_local_time(const arrow::DataType& type) { return type.id() == arrow::Type::TIMESTAMP && zone_of(type).empty(); }

    /// Returns the columns after this write. Those that the table has keep their comments and other metadata.
    nlohmann::json columns_after(const writable_table& table, const arrow::Schema& schema) const {
        nlohmann::json own = delta_type_json(arrow::StructType(schema.fields()));
        if (!table.snapshot) return own;
        nlohmann::json all = nlohmann::json::parse(table.snapshot->metadata().at("schemaString").get<std::string>());
        const nlohmann::json old = all.at("fields");
        const schema_ptr current = table.snapshot->columns(false);
        if (overwrites()) all["fields"] = nlohmann::json::array();
        for (int i = 0; i < schema.num_fields(); ++i) {
            nlohmann::json& field = own["fields"][static_cast<std::size_t>(i)];
            const int index = current->GetFieldIndex(schema.field(i)->name());
            if (index >= 0 && appends()) continue;
            if (index >= 0 && current->field(index)->type()->Equals(*schema.field(i)->type())) {
                field = old[static_cast<std::size_t>(index)];
            } else if (index >= 0) {
                for (const auto& entry : json_member(old[static_cast<std::size_t>(index)], "metadata").items()) {
                    const bool is_about_type = entry.key().starts_with("delta.") || entry.key().starts_with("ARROW:");
                    if (!is_about_type) field["metadata"][entry.key()] = entry.value();
                }
            }
            all["fields"].push_back(std::move(field));
        }
        return all;
    }

    /// Returns the protocol and the metadata, where they change. An existing table keeps all but its columns and its partitioning.
    std::string define_table(const writable_table& table, const arrow::Schema& schema, std::int64_t now) const {
        const nlohmann::json columns = columns_after(table, schema);
        const auto keys =
            vector_of(format().partition_by, [&](const std::string& name) { return schema.field(column_index(schema, name))->name(); });
        nlohmann::json metadata = table.snapshot ? table.snapshot->metadata() : nlohmann::json{{"id", random_uuid()}, {"createdTime", now}};
        if (table.snapshot && columns == nlohmann::json::parse(metadata.at("schemaString").get<std::string>()) &&
            is_same_partitioning(keys, table.snapshot->partition_columns())) {
            return {};  // new metadata would make other writers fail
        }
        metadata["format"] = {{"provider", "parquet"}, {"options", delta_map(json_member(json_member(metadata, "format"), "options"))}};
        metadata["configuration"] = delta_map(json_member(metadata, "configuration"));
        metadata["schemaString"] = columns.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
        metadata["partitionColumns"] = keys;

        const nlohmann::json first{{"minReaderVersion", 1}, {"minWriterVersion", 2}};
        const nlohmann::json& protocol = table.snapshot ? table.snapshot->protocol() : first;
        const bool has_feature = json_includes(json_member(protocol, "writerFeatures"), "timestampNtz");
        if (has_feature || !any_nested(schema.fields(), is_local_time))
            return (table.snapshot ? "" : line("protocol", first)) + line("metaData", metadata);
        if (protocol.at("minReaderVersion") != 1 || protocol.at("minWriterVersion") > 2) {
            fail(target().path, "the Delta table lacks the feature timestampNtz; cast the timestamps to timestamp[us,tz=UTC]");
        }
        return line("protocol", {{"minReaderVersion", 3},
                                 {"minWriterVersion", 7},
                                 {"readerFeatures", nlohmann::json::array({"timestampNtz"})},
                                 {"writerFeatures", nlohmann::json::array({"appendOnly", "invariants", "timestampNtz"})}}) +
               line("metaData", metadata);
    }

    static std::string random_uuid() {
        std::random_device random;
        uuid::byte_array bytes{};
        for (std::uint8_t& each : bytes) each = static_cast<std::uint8_t>(random());
        bytes[6] = static_cast<std::uint8_t>(0x40 + bytes[6] % 16);  // the version and the variant
        bytes[8] = static_cast<std::uint8_t>(0x80 + bytes[8] % 64);
        return uuid(bytes).text();
    }

    /// Puts the files into the table's folder, and returns the actions that add them.
    std::string add_files(const std::string& id, const std::vector<partition_file>& staged, std::int64_t now) const {
        std::string actions;
        file_placer placer;
        for (std::size_t i = 0; i < staged.size(); ++i) {
            const partition_file& file = staged[i];
            const std::string name = hive_folders(file.values) + part_name(i, staged.size()) + "-" + id + std::string(delta_file_ending);
            if (!target().is_remote()) remove_path(target() / name);  // of a commit that was interrupted
            placer.add(staging() / file.name, target() / name, file.bytes);
            std::string uri;
            for (const char c : name) uri += c == '%' ? "%25" : std::string(1, c);  // the name has no other special character
            nlohmann::json values = nlohmann::json::object();
            for (const auto& [key, value] : file.values) values[key] = value ? nlohmann::json(*value) : nlohmann::json();
            actions += line("add", {{"path", uri},
                                    {"partitionValues", values},
                                    {"size", file.bytes},
                                    {"modificationTime", now},
                                    {"dataChange", true},
                                    {"stats", nlohmann::json{{"numRecords", file.rows}}.dump()}});
        }
        placer.sync();
        return actions;
    }

    /// Arrow's S3 client has no conditional write.
    bool create_object(const std::string& name, const std::string& text) const try {
        const std::string table = target().native();
        const std::size_t slash = std::min(table.find('/'), table.size());
        const auto objects = storage::open_s3_backend(table.substr(0, slash), table.substr(std::min(slash + 1, table.size())),
                                                      session_like(*target().system()));
        return objects->write(std::string(delta_log_name) + "/" + name, {}, std::as_bytes(std::span(text)), storage::write_mode::if_absent);
    } catch (const any_error& failure) {
        fail(target().path, std::string("cannot commit: ") + failure.what());
    }

    /// Adds a commit to the log. Returns false if it exists.
    bool create(const std::string& name, const std::string& text) const {
        if (target().is_remote()) return create_object(name, text);
        const location file = target() / delta_log_name / name;
        const location complete = staging() / "_commit.json";
        store(complete, text);
        if (::link(complete.path.c_str(), file.path.c_str()) != 0) {
            const int error = errno;
            if (error == EEXIST) return false;
            if (!rename_with(complete, file, RENAME_NOREPLACE)) fail_system(file.path, "cannot create the commit atomically", error);
        }
        sync_path(file.parent());
        return true;
    }

    std::optional<expression> m_replaces;
    std::int64_t m_first_version = -1;  // when the write began
    std::map<std::string, nlohmann::json> m_first_replaced;
    std::optional<feed_record> m_first_feed;  // as the run of a feed has read it
};

}  // namespace covey::data::detail::io
