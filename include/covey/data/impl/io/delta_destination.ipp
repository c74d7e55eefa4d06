// How staged files become a version of a Delta table: they get names of their own, and a commit in the log adds them.
#pragma once

#include <covey/data/impl/io/delta.ipp>
#include <covey/data/impl/io/delta_rows.ipp>
#include <covey/data/impl/io/destination.ipp>

#include <random>

namespace covey::data::detail::io {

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
    explicit writable_table(const location& table) {
        const delta_log log(table / delta_log_name);
        version = log.latest;
        if (version < 0) return;
        snapshot.emplace(read_snapshot(table, log));
        snapshot->files();  // throws unless it can be read
        if (const std::string what = unsupported_feature(*snapshot); !what.empty()) {
            fail(table.path,
                 "cannot write to the Delta table, because it uses " + what + "; remove that from the table, or write to another");
        }
    }

    std::int64_t version = -1;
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
    delta_destination(location target, const output_request& request) : destination(std::move(target), false, request) {}

    /// Finds covey's last commit. Those of other writers may follow it.
    std::optional<manifest> committed() const override {
        constexpr int commits_max = 1000;
        const delta_log log(target() / delta_log_name);
        int read = 0;
        for (auto commit = log.commits.rbegin(); commit != log.commits.rend() && read < commits_max; ++commit, ++read) {
            const std::string text = location_of(commit->second).read();
            const nlohmann::json first = nlohmann::json::parse(text.substr(0, text.find('\n')), nullptr, false);
            const nlohmann::json& write = json_member(json_member(first, "commitInfo"), "coveyWrite");
            if (write.is_null()) continue;
            try {
                manifest found;
                decode(write, found.write);
                return found;
            } catch (const std::exception& error) {
                fail(commit->second.path, std::string("the Delta log is damaged (") + error.what() + "); restore the file");
            }
        }
        return std::nullopt;
    }

    void check_writable() override {
        if (target().info().IsFile()) fail(target().path, "a Delta table is a folder, but this is a file; choose another path");
        const writable_table table(target());
        m_first_version = table.version;
        check_table(table);
        if (table.snapshot) return;
        for (const auto& [name, entry] : entries(true)) {
            if (!entry.IsFile() || name.ends_with(file_ending)) continue;  // a first commit that failed may have left those
            fail(target().path, "the folder has " + in_quotes(name) + ", but is not a Delta table; move that away, or choose another path");
        }
    }

    std::string columns_with(const std::string& schema) const override {
        return save_schema(delta_converter(*load_schema(schema), load_schema(format().table_schema)).schema());
    }

    /// An append follows the commits that other writers have made meanwhile.
    void publish(write_record& record, std::vector<partition_file> staged) const override {
        constexpr int attempts_max = 16;
        const location folder = target() / delta_log_name;
        const std::int64_t now =
            std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
        std::string additions;
        for (int attempt = 0; attempt < attempts_max; ++attempt) {
            const writable_table table(target());
            check_table(table);
            const std::string actions = begin_commit(table, record.write, now);
            if (attempt == 0) {
                create_folder(folder);
                additions = add_files(record.write.id, staged, now);
            }
            const std::string number = std::to_string(table.version + 1);
            if (create(folder / (std::string(20 - number.size(), '0') + number + ".json"), actions + additions)) return;
        }
        fail(target().path, "cannot commit, because other writers keep changing the Delta table; write again");
    }

private:
    static constexpr std::string_view file_ending = "-covey.parquet";

    static std::string line(const char* kind, const nlohmann::json& action) {
        try {
            return nlohmann::json{{kind, action}}.dump() + "\n";
        } catch (const nlohmann::json::exception&) {
            throw data_error("cannot write a Delta table with a column name or partition value that is not UTF-8; replace it");
        }
    }

    void check_table(const writable_table& table) const {
        if (!table.snapshot && format().table_schema.empty()) return;
        if (!appends() && !overwrites()) fail_exists();
        const bool is_unchanged = appends() ? table.snapshot && save_schema(table.snapshot->columns(true)) == format().table_schema
                                            : table.version == m_first_version;
        if (!is_unchanged || !table.snapshot)
            fail(target().path, "another writer has changed the Delta table during this write; write again");
        const std::vector<std::string> keys = table.snapshot->partition_columns();
        if (appends() && !is_same_partitioning(keys, format().partition_by)) fail_partitioning(target(), keys);
        const std::string is_append_only =
            delta_entry(json_member(table.snapshot->metadata(), "configuration"), "delta.appendOnly").value_or("");
        if (overwrites() && arrow::internal::AsciiEqualsCaseInsensitive(is_append_only, "true")) {
            fail(target().path, "cannot overwrite the Delta table, because it has delta.appendOnly; append to it, or choose another path");
        }
    }

    /// Returns the actions before those that add files.
    std::string begin_commit(const writable_table& table, write_identity write, std::int64_t now) const {
        const schema_ptr schema = load_schema(std::exchange(write.schema, {}));
        const nlohmann::json parameters{{"mode", appends() ? "Append" : overwrites() ? "Overwrite" : "ErrorIfExists"}};
        std::string actions = line("commitInfo", {{"timestamp", now},
                                                  {"operation", "WRITE"},
                                                  {"operationParameters", parameters},
                                                  {"engineInfo", "covey"},
                                                  {"coveyWrite", encode(write)}});
        if (table.snapshot && appends()) return actions;
        if (schema == nullptr)
            fail(target().path, "cannot create a Delta table, because the empty input has no columns; give it a row type");
        actions += define_table(table, *schema, now);
        if (!table.snapshot) return actions;
        for (const auto& [path, file] : table.snapshot->live_files()) {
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

    static bool has_local_time(const arrow::FieldVector& fields) {
        return std::ranges::any_of(fields, [](const auto& field) {
            return (field->type()->id() == arrow::Type::TIMESTAMP && zone_of(*field->type()).empty()) ||
                   has_local_time(field->type()->fields());
        });
    }

    /// Returns the protocol if the table needs a new one, and the metadata. An existing table keeps its id and its settings.
    std::string define_table(const writable_table& table, const arrow::Schema& schema, std::int64_t now) const {
        nlohmann::json metadata = table.snapshot ? table.snapshot->metadata() : nlohmann::json{{"id", random_uuid()}, {"createdTime", now}};
        metadata["format"] = {{"provider", "parquet"}, {"options", nlohmann::json::object()}};
        metadata["configuration"] = delta_map(json_member(metadata, "configuration"));
        metadata["schemaString"] =
            delta_type_json(arrow::StructType(schema.fields())).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
        metadata["partitionColumns"] = nlohmann::json::array();
        for (const std::string& name : format().partition_by)
            metadata["partitionColumns"].push_back(schema.field(column_index(schema, name))->name());

        const nlohmann::json first{{"minReaderVersion", 1}, {"minWriterVersion", 2}};
        const nlohmann::json& protocol = table.snapshot ? table.snapshot->protocol() : first;
        const nlohmann::json& features = json_member(protocol, "writerFeatures");
        const bool has_feature =
            std::any_of(features.begin(), features.end(), [](const nlohmann::json& each) { return each == "timestampNtz"; });
        if (has_feature || !has_local_time(schema.fields()))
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
            const std::string name = hive_folders(file.values) + part_name(i, staged.size()) + "-" + id + std::string(file_ending);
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

    /// Returns false if the file exists. Arrow's S3 client has no conditional write, so there the check and the write are two steps.
    bool create(const location& file, const std::string& text) const {
        if (file.is_remote()) {
            if (file.exists()) return false;
            store(file, text);
            return true;
        }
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

    std::int64_t m_first_version = -1;  // when the write began
};

}  // namespace covey::data::detail::io
