// The current snapshot of a Delta Lake table: the last complete checkpoint, and the commits after it.
#pragma once

#include <covey/data/impl/io/delta_types.ipp>
#include <covey/data/impl/io/folders.ipp>
#include <covey/data/impl/io/json_writer.ipp>
#include <covey/data/impl/io/parquet_reader.ipp>
#include <covey/data/impl/io/receipts.ipp>
#include <covey/data/uuid.hpp>

#include <nlohmann/json.hpp>

namespace covey::data::detail::io {

inline bool json_includes(const nlohmann::json& list, const char* text) { return std::find(list.begin(), list.end(), text) != list.end(); }

/// Returns an entry of a map, which is an object in a commit and an array of entries in a checkpoint. An empty string counts as null.
inline std::optional<std::string> delta_entry(const nlohmann::json& map, const std::string& key) {
    const nlohmann::json* value = &json_member(map, key);
    for (std::size_t i = 0; map.is_array() && i < map.size(); ++i) {
        if (map[i].at("key") == key) value = &map[i].at("value");
    }
    if (value->is_null() || value->get_ref<const std::string&>().empty()) return std::nullopt;
    return value->get<std::string>();
}

/// The result of applying actions in order.
class delta_snapshot {
public:
    struct live_file {
        std::string uri;  ///< as the log has it
        std::int64_t size = 0;
        std::int64_t modified = 0;
        nlohmann::json partition_values;
        nlohmann::json deletions;  ///< null, or the descriptor of the deletion vector
    };

    explicit delta_snapshot(location table) : m_table(std::move(table)) {}

    const nlohmann::json& protocol() const { return m_protocol; }
    const nlohmann::json& metadata() const { return m_metadata; }
    const std::map<std::string, live_file>& live_files() const { return m_files; }
    std::vector<std::string> receipts() const { return {m_receipts.begin(), m_receipts.end()}; }

    /// Applies a part of a checkpoint, and the sidecar files that it names.
    void apply_checkpoint(const input_file& file) {
        file.path.ends_with(".json") ? apply_commit(file) : apply_parquet(file);
        for (const std::string& name : std::exchange(m_sidecars, {})) {
            const location sidecar = m_table / delta_log_name / "_sidecars" / name;
            const arrow::fs::FileInfo info = sidecar.info();
            if (!info.IsFile()) fail(sidecar.path, "this part of the checkpoint is missing; restore the Delta log");
            apply_parquet(file_at(sidecar, info));
        }
    }

    void apply_commit(const input_file& file) {
        const std::string text = location_of(file).read();
        std::int64_t number = 0;
        for (const std::string_view line : arrow::internal::SplitString(text, '\n')) {
            ++number;
            if (line.find_first_not_of(" \t\r") != std::string_view::npos) apply(line, file, "line ", number);
        }
    }

    void apply_parquet(const input_file& file) {
        // Removals in a checkpoint are tombstones, and statistics are large, so neither is read.
        static constexpr std::array<std::string_view, 16> wanted{"add.path.",
                                                                 "txn.appId.",
                                                                 "sidecar.path.",
                                                                 "add.size.",
                                                                 "add.modificationTime.",
                                                                 "add.partitionValues.",
                                                                 "add.deletionVector.",
                                                                 "protocol.",
                                                                 "metaData.id.",
                                                                 "metaData.name.",
                                                                 "metaData.description.",
                                                                 "metaData.schemaString.",
                                                                 "metaData.partitionColumns.",
                                                                 "metaData.configuration.",
                                                                 "metaData.createdTime.",
                                                                 "metaData.format."};
        const location where = location_of(file);
        const auto reader = open_parquet_file(file, 1 << 20);
        const std::shared_ptr<parquet::FileMetaData> footer = reader->parquet_reader()->metadata();
        std::vector<int> leaves;
        for (int leaf = 0; leaf < footer->num_columns(); ++leaf) {
            const std::string path = footer->schema()->Column(leaf)->path()->ToDotString() + ".";
            if (std::ranges::any_of(wanted, [&path](std::string_view prefix) { return path.starts_with(prefix); })) leaves.push_back(leaf);
        }
        std::int64_t number = 0;
        std::string action;
        for (int group = 0; group < footer->num_row_groups(); ++group) {
            const auto batches = where.value_of(reader->GetRecordBatchReader({group}, leaves), "cannot read the checkpoint");
            while (const batch rows = where.value_of(batches->Next(), "cannot read the checkpoint")) {
                const json_encoder encode_row = row_encoder(rows);
                for (std::int64_t row = 0; row < rows->num_rows(); ++row) {
                    action.clear();
                    encode_row(row, action);
                    apply(action, file, "row ", ++number);
                }
            }
        }
    }

    /// Returns "none", "name" or "id". The setting counts only if the protocol has the feature.
    std::string column_mapping() const {
        const bool has_feature = json_includes(json_member(m_protocol, "readerFeatures"), "columnMapping");
        if (!has_feature && m_protocol.at("minReaderVersion") != 2) return "none";
        std::string mode = arrow::internal::AsciiToLower(
            delta_entry(json_member(m_metadata, "configuration"), "delta.columnMapping.mode").value_or("none"));
        if (mode != "none" && mode != "name" && mode != "id") refuse_delta(m_table, "the column mapping mode " + in_quotes(mode));
        return mode;
    }

    schema_ptr columns(bool for_writing) const {
        const nlohmann::json all = nlohmann::json::parse(m_metadata.at("schemaString").get<std::string>());
        return arrow::schema(delta_type(all, m_table, {column_mapping(), for_writing})->fields());
    }

    std::vector<std::string> partition_columns() const {
        const nlohmann::json& names = json_member(m_metadata, "partitionColumns");
        return names.is_null() ? std::vector<std::string>() : names.get<std::vector<std::string>>();
    }

    /// Throws unless the table can be read.
    listing files() const {
        try {
            check_protocol();
            const schema_ptr schema = columns(false);
            std::vector<std::pair<std::string, std::string>> keys;  // the name of each partition column, and its key in the log
            for (const std::string& name : partition_columns()) {
                keys.emplace_back(
                    name, has_column_mapping(*schema) ? metadata_of(*schema->field(column_index(*schema, name)), physical_name_key) : name);
            }
            listing result{.format = file_format::parquet, .schema = save_schema(schema)};
            for (const auto& [path, live] : m_files) {
                input_file& file = result.files.emplace_back(input_file{.path = path,
                                                                        .size = live.size,
                                                                        .modified = live.modified,
                                                                        .credentials = m_table.credentials,
                                                                        .options = m_table.options});
                for (const auto& [name, key] : keys) file.partition_values.emplace_back(name, delta_entry(live.partition_values, key));
                if (!live.deletions.is_null()) file.deleted = locate_deletions(path, live.deletions);
            }
            return result;
        } catch (const nlohmann::json::exception& error) {
            fail(m_table.path, std::string("the Delta log has no valid protocol and metadata (") + error.what() + "); restore the log");
        }
    }

private:
    deletion_vector locate_deletions(const std::string& file, const nlohmann::json& descriptor) const {
        constexpr std::size_t uuid_characters = 20;
        const auto reject = [&file] { fail(file, "the Delta log has an invalid deletion vector for this file; restore the log"); };
        const auto count = [&](const char* name, std::uint64_t max) {
            const nlohmann::json& value = json_member(descriptor, name);
            if (!value.is_number_unsigned() || value.get<std::uint64_t>() > max) reject();
            return value.get<std::int64_t>();
        };
        deletion_vector found{.offset = json_member(descriptor, "offset").is_null() ? 0 : count("offset", INT32_MAX),
                              .size = count("sizeInBytes", INT32_MAX),
                              .rows = count("cardinality", INT64_MAX)};
        const nlohmann::json& storage = json_member(descriptor, "storageType");
        const std::string text = delta_entry(descriptor, "pathOrInlineDv").value_or("");
        if (storage == "p") {
            found.path = resolve(text);
        } else if (storage == "i") {
            found.inline_bytes = decode_z85(text).value_or("");
            if (std::ssize(found.inline_bytes) < std::max<std::int64_t>(found.size, 1)) reject();
        } else {
            const std::string folder = text.substr(0, text.size() - std::min(text.size(), uuid_characters));
            const std::string id = decode_z85(text.substr(folder.size())).value_or("");
            uuid::byte_array bytes{};
            if (storage != "u" || id.size() != bytes.size()) reject();
            std::memcpy(bytes.data(), id.data(), bytes.size());
            found.path = ((folder.empty() ? m_table : m_table / folder) / ("deletion_vector_" + uuid(bytes).text() + ".bin")).path;
        }
        return found;
    }

    static std::string deletion_vector_id(const nlohmann::json& vector) {
        if (vector.is_null()) return {};
        return json_member(vector, "storageType").dump() + json_member(vector, "pathOrInlineDv").dump() +
               json_member(vector, "offset").dump();
    }

    void apply(std::string_view text, const input_file& file, const char* unit, std::int64_t number) {
        const auto reject = [&](const std::string& why) {
            fail(file.path, "the Delta log is damaged (" + why + "); restore the file", unit + std::to_string(number));
        };
        try {
            const nlohmann::json action = nlohmann::json::parse(text);
            if (const auto& sidecar = json_member(action, "sidecar"); !sidecar.is_null()) {
                m_sidecars.push_back(base_name(arrow::util::UriUnescape(sidecar.at("path").get<std::string>())));
            }
            if (const auto& protocol = json_member(action, "protocol"); !protocol.is_null()) m_protocol = protocol;
            if (const auto& metadata = json_member(action, "metaData"); !metadata.is_null()) m_metadata = metadata;
            if (const auto& id = json_member(json_member(action, "txn"), "appId"); id.is_string()) {
                if (id.get_ref<const std::string&>().starts_with(receipt_start)) m_receipts.insert(id.get<std::string>());
            }
            if (const auto& remove = json_member(action, "remove"); !remove.is_null()) {
                // A commit that changes a file's deletion vector adds and removes the same path, in any order.
                const auto live = m_files.find(resolve(remove.at("path").get<std::string>()));
                if (live != m_files.end() &&
                    deletion_vector_id(live->second.deletions) == deletion_vector_id(json_member(remove, "deletionVector")))
                    m_files.erase(live);
            }
            if (const auto& add = json_member(action, "add"); !add.is_null()) {
                const nlohmann::json& time = json_member(add, "modificationTime");
                const auto milliseconds = static_cast<std::int64_t>(time.is_null() ? 0 : std::clamp(time.get<double>(), 0.0, 9e12));
                const nlohmann::json& size = add.at("size");
                if (!size.is_number_unsigned() || size.get<std::uint64_t>() > INT64_MAX) reject("a file's size is not a count");
                const std::string uri = add.at("path").get<std::string>();
                m_files[resolve(uri)] = {uri, size.get<std::int64_t>(), milliseconds * 1'000'000, json_member(add, "partitionValues"),
                                         json_member(add, "deletionVector")};
            }
        } catch (const nlohmann::json::exception& error) {
            reject(error.what());
        }
    }

    /// An action's path is a URI, relative to the table or absolute.
    std::string resolve(const std::string& uri) const {
        const std::string path = arrow::util::UriUnescape(uri);
        const std::size_t colon = uri.find(":/");
        const std::string scheme = colon < uri.find('/') ? uri.substr(0, colon) : "";
        if (scheme.empty() && !uri.starts_with('/')) return (m_table / path).path;
        if (m_table.is_remote() && (scheme == "s3" || scheme == "s3a")) return locate(path).path;
        if (!m_table.is_remote() && (scheme.empty() || scheme == "file")) {
            return locate("/" + path.substr(std::min(path.find_first_not_of('/', path.find('/')), path.size()))).path;
        }
        refuse_delta(m_table, "data files in another kind of storage");
    }

    void check_protocol() const {
        const nlohmann::json& version = m_protocol.at("minReaderVersion");
        if (version.get<double>() > 3) refuse_delta(m_table, "reader version " + version.dump());
        // A variant column is refused where the schema has one.
        static const std::set<std::string> supported{
            "timestampNtz", "typeWidening", "typeWidening-preview", "vacuumProtocolCheck", "deletionVectors",         "columnMapping",
            "v2Checkpoint", "variantType",  "variantType-preview",  "variantShredding",    "variantShredding-preview"};
        std::string refused;
        for (const nlohmann::json& feature : json_member(m_protocol, "readerFeatures")) {
            if (!supported.contains(feature.get<std::string>()))
                refused.append(refused.empty() ? "" : ", ").append(feature.get<std::string>());
        }
        if (!refused.empty()) refuse_delta(m_table, "the table feature " + refused);
        const std::string provider = delta_entry(json_member(m_metadata, "format"), "provider").value_or("parquet");
        if (provider != "parquet") refuse_delta(m_table, "the file format " + provider);
    }

    location m_table;
    nlohmann::json m_protocol;
    nlohmann::json m_metadata;
    std::map<std::string, live_file> m_files;
    std::vector<std::string> m_sidecars;
    std::set<std::string> m_receipts;
};

/// What a commit does to the files of a table.
struct commit_effect {
    bool removes = false;
    bool changes_rows = false;  ///< which a compaction does not

    explicit commit_effect(const input_file& commit) {
        const std::string text = location_of(commit).read();
        for (const std::string_view line : arrow::internal::SplitString(text, '\n')) {
            const nlohmann::json action = nlohmann::json::parse(line, nullptr, false);
            removes = removes || action.contains("remove");
            for (const char* const kind : {"add", "remove"})
                changes_rows = changes_rows || (action.contains(kind) && json_member(action.at(kind), "dataChange") != false);
        }
    }
};

/// The files of a log, by version.
struct delta_log {
    std::map<std::int64_t, input_file> commits;
    /// The parts of each checkpoint, by its version and number of parts.
    std::map<std::pair<std::int64_t, std::int64_t>, std::map<std::int64_t, input_file>> checkpoints;
    std::int64_t latest = -1;

    explicit delta_log(const location& folder) {
        for (const arrow::fs::FileInfo& entry : folder.entries()) {
            const std::string name = entry.base_name();
            const std::vector<std::string_view> words = arrow::internal::SplitString(name, '.');
            const std::int64_t version = count_in(words.front(), 20);
            if (version < 0 || words.size() < 2 || !entry.IsFile()) continue;
            const input_file file = file_at(folder / name, entry);
            if (words.size() == 2 && words[1] == "json") {
                commits[version] = file;
            } else if (words[1] != "checkpoint" || (words.back() != "parquet" && words.back() != "json")) {
                continue;
            } else if (words.size() <= 4) {  // the fourth word is a UUID
                checkpoints[{version, 1}][1] = file;
            } else if (words.size() == 5 && count_in(words[2], 10) > 0 && count_in(words[2], 10) <= count_in(words[3], 10)) {
                checkpoints[{version, count_in(words[3], 10)}][count_in(words[2], 10)] = file;
            }
            latest = std::max(latest, version);
        }
        std::erase_if(checkpoints, [](const auto& each) { return std::ssize(each.second) != each.first.second; });
    }
};

inline std::string commit_name(std::int64_t version) {
    const std::string number = std::to_string(version);
    return std::string(20 - number.size(), '0') + number + ".json";
}

inline delta_snapshot read_snapshot(const location& table, const delta_log& log, std::int64_t wanted) {
    if (log.latest < 0) fail(table.path, "this is not a Delta table, because it has no commits in _delta_log; check the path");
    delta_snapshot snapshot(table);
    std::int64_t version = -1;
    if (const auto later = log.checkpoints.upper_bound({wanted, INT64_MAX}); later != log.checkpoints.begin()) {
        const auto newest = std::prev(later);
        version = newest->first.first;
        for (const auto& [number, part] : newest->second) snapshot.apply_checkpoint(part);
    }
    while (version < wanted) {
        const auto commit = log.commits.find(++version);
        if (commit != log.commits.end()) {
            snapshot.apply_commit(commit->second);
            continue;
        }
        // A listing can miss a commit that is made meanwhile, and yet have the next one.
        const location late = table / delta_log_name / commit_name(version);
        const arrow::fs::FileInfo info = late.info();
        if (!info.IsFile()) {
            fail(table.path, "version " + std::to_string(version) +
                                 " is missing from the Delta log, and no complete checkpoint covers it; "
                                 "restore the log");
        }
        snapshot.apply_commit(file_at(late, info));
    }
    return snapshot;
}

inline listing list_delta(const location& table) {
    const delta_log log(table / delta_log_name);
    const delta_snapshot snapshot = read_snapshot(table, log, log.latest);
    listing found = snapshot.files();
    found.root = table.path + "/";
    found.table_id = json_member(snapshot.metadata(), "id").dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    found.table_version = log.latest;
    return found;
}

}  // namespace covey::data::detail::io
