// The current snapshot of a Delta Lake table: the last complete checkpoint, and the commits after it.
#pragma once

#include <covey/data/impl/io/column_types.ipp>
#include <covey/data/impl/io/folders.ipp>
#include <covey/data/impl/io/json_writer.ipp>
#include <covey/data/impl/io/parquet_reader.ipp>

#include <nlohmann/json.hpp>

namespace covey::data::detail::io {

[[noreturn]] inline void refuse_delta(const location& table, const std::string& what) {
    fail(table.path,
         "the Delta table uses " + what + ", which covey does not support; remove it from the table, or export the table to Parquet");
}

/// Converts a type of Delta's schema serialization.
inline type_ptr delta_type(const nlohmann::json& type, const location& table) {
    if (type.is_string()) {
        static const std::map<std::string, type_ptr> types{{"string", arrow::utf8()},
                                                           {"long", arrow::int64()},
                                                           {"integer", arrow::int32()},
                                                           {"short", arrow::int16()},
                                                           {"byte", arrow::int8()},
                                                           {"float", arrow::float32()},
                                                           {"double", arrow::float64()},
                                                           {"boolean", arrow::boolean()},
                                                           {"binary", arrow::binary()},
                                                           {"date", arrow::date32()},
                                                           {"void", arrow::null()},
                                                           {"timestamp", arrow::timestamp(arrow::TimeUnit::MICRO, "UTC")},
                                                           {"timestamp_ntz", arrow::timestamp(arrow::TimeUnit::MICRO)}};
        std::string name = type.get<std::string>();
        std::erase(name, ' ');
        if (const auto found = types.find(name); found != types.end()) return found->second;
        if (type_ptr decimal = parse_decimal_type(name)) return decimal;
        refuse_delta(table, "the type " + name);
    }
    const std::string kind = type.at("type").get<std::string>();
    if (kind == "array") return arrow::list(delta_type(type.at("elementType"), table));
    if (kind == "map") return arrow::map(delta_type(type.at("keyType"), table), delta_type(type.at("valueType"), table));
    if (kind != "struct") refuse_delta(table, "the type " + kind);
    arrow::FieldVector fields;
    for (const nlohmann::json& field : type.at("fields")) {
        fields.push_back(arrow::field(field.at("name").get<std::string>(), delta_type(field.at("type"), table)));
    }
    return arrow::struct_(fields);
}

/// Returns a member of an object, or null.
inline const nlohmann::json& json_member(const nlohmann::json& object, const std::string& name) {
    static const nlohmann::json null;
    const auto found = object.find(name);
    return found == object.end() ? null : *found;
}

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
    explicit delta_snapshot(location table) : m_table(std::move(table)) {}

    void apply_commit(const input_file& file) {
        const std::string text = location_of(file).read();
        std::int64_t number = 0;
        for (const std::string_view line : arrow::internal::SplitString(text, '\n')) {
            ++number;
            if (line.find_first_not_of(" \t\r") != std::string_view::npos) apply(line, file, "line ", number);
        }
    }

    void apply_checkpoint(const input_file& file) {
        // Removals in a checkpoint are tombstones, and statistics are large, so neither is read.
        static constexpr std::array<std::string_view, 11> wanted{"add.path.",
                                                                 "sidecar.path.",
                                                                 "add.size.",
                                                                 "add.modificationTime.",
                                                                 "add.partitionValues.",
                                                                 "add.deletionVector.",
                                                                 "protocol.",
                                                                 "metaData.schemaString.",
                                                                 "metaData.partitionColumns.",
                                                                 "metaData.configuration.",
                                                                 "metaData.format.provider."};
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

    listing files() const {
        try {
            check_protocol();
            const nlohmann::json columns = nlohmann::json::parse(m_metadata.at("schemaString").get<std::string>());
            listing result{.format = file_format::parquet, .schema = save_schema(arrow::schema(delta_type(columns, m_table)->fields()))};
            for (const auto& [path, live] : m_files) {
                if (!live.deletion_vector.empty()) refuse_delta(m_table, "the table feature deletionVectors");
                input_file& file = result.files.emplace_back(input_file{.path = path,
                                                                        .size = live.size,
                                                                        .modified = live.modified,
                                                                        .credentials = m_table.credentials,
                                                                        .options = m_table.options});
                for (const nlohmann::json& column : json_member(m_metadata, "partitionColumns")) {
                    const std::string name = column.get<std::string>();
                    file.partition_values.emplace_back(name, delta_entry(live.partition_values, name));
                }
            }
            return result;
        } catch (const nlohmann::json::exception& error) {
            fail(m_table.path, std::string("the Delta log has no valid protocol and metadata (") + error.what() + "); restore the log");
        }
    }

private:
    struct live_file {
        std::int64_t size = 0;
        std::int64_t modified = 0;
        nlohmann::json partition_values;
        std::string deletion_vector;  // its id, or empty
    };

    static std::string deletion_vector_id(const nlohmann::json& action) {
        const nlohmann::json& vector = json_member(action, "deletionVector");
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
            if (!json_member(action, "sidecar").is_null()) refuse_delta(m_table, "the sidecar files of the table feature v2Checkpoint");
            if (const auto& protocol = json_member(action, "protocol"); !protocol.is_null()) m_protocol = protocol;
            if (const auto& metadata = json_member(action, "metaData"); !metadata.is_null()) m_metadata = metadata;
            if (const auto& remove = json_member(action, "remove"); !remove.is_null()) {
                // A commit that changes a file's deletion vector adds and removes the same path, in any order.
                const auto live = m_files.find(resolve(remove));
                if (live != m_files.end() && live->second.deletion_vector == deletion_vector_id(remove)) m_files.erase(live);
            }
            if (const auto& add = json_member(action, "add"); !add.is_null()) {
                const nlohmann::json& time = json_member(add, "modificationTime");
                const auto milliseconds = static_cast<std::int64_t>(time.is_null() ? 0 : std::clamp(time.get<double>(), 0.0, 9e12));
                const nlohmann::json& size = add.at("size");
                if (!size.is_number_unsigned() || size.get<std::uint64_t>() > INT64_MAX) reject("a file's size is not a count");
                m_files[resolve(add)] = {size.get<std::int64_t>(), milliseconds * 1'000'000, json_member(add, "partitionValues"),
                                         deletion_vector_id(add)};
            }
        } catch (const nlohmann::json::exception& error) {
            reject(error.what());
        }
    }

    /// An action's path is a URI, relative to the table or absolute.
    std::string resolve(const nlohmann::json& action) const {
        const std::string uri = action.at("path").get<std::string>();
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
        // Those that covey cannot read are refused where the snapshot uses them.
        static const std::set<std::string> supported{
            "timestampNtz", "typeWidening", "typeWidening-preview", "vacuumProtocolCheck", "deletionVectors",         "columnMapping",
            "v2Checkpoint", "variantType",  "variantType-preview",  "variantShredding",    "variantShredding-preview"};
        std::string refused;
        for (const nlohmann::json& feature : json_member(m_protocol, "readerFeatures")) {
            if (!supported.contains(feature.get<std::string>()))
                refused.append(refused.empty() ? "" : ", ").append(feature.get<std::string>());
        }
        if (!refused.empty()) refuse_delta(m_table, "the table feature " + refused);
        if (delta_entry(json_member(m_metadata, "configuration"), "delta.columnMapping.mode").value_or("none") != "none") {
            refuse_delta(m_table, "the table feature columnMapping");
        }
        const std::string provider = delta_entry(json_member(m_metadata, "format"), "provider").value_or("parquet");
        if (provider != "parquet") refuse_delta(m_table, "the file format " + provider);
    }

    location m_table;
    nlohmann::json m_protocol;
    nlohmann::json m_metadata;
    std::map<std::string, live_file> m_files;
};

/// The files of a log, by version.
struct delta_log {
    std::map<std::int64_t, input_file> commits;
    /// The parts of each checkpoint, by its version and number of parts.
    std::map<std::pair<std::int64_t, std::int64_t>, std::map<std::int64_t, input_file>> checkpoints;
    bool has_v2_checkpoint = false;
    std::int64_t latest = -1;

    explicit delta_log(const location& folder) {
        for (const arrow::fs::FileInfo& entry : folder.entries()) {
            const std::string name = entry.base_name();
            const std::vector<std::string_view> words = arrow::internal::SplitString(name, '.');
            const std::int64_t version = number(words.front(), 20);
            if (version < 0 || words.size() < 2 || !entry.IsFile()) continue;
            const input_file file = file_at(folder / name, entry);
            if (words.size() == 2 && words[1] == "json") {
                commits[version] = file;
            } else if (words[1] != "checkpoint" || (words.back() != "parquet" && words.back() != "json")) {
                continue;
            } else if (words.size() == 3) {
                checkpoints[{version, 1}][1] = file;
            } else if (words.size() == 5 && number(words[2], 10) > 0 && number(words[2], 10) <= number(words[3], 10)) {
                checkpoints[{version, number(words[3], 10)}][number(words[2], 10)] = file;
            } else {
                has_v2_checkpoint = true;
            }
            latest = std::max(latest, version);
        }
        std::erase_if(checkpoints, [](const auto& each) { return std::ssize(each.second) != each.first.second; });
    }

    /// Returns the value of a number with this many digits, or -1.
    static std::int64_t number(std::string_view text, std::size_t digits) {
        std::int64_t value = -1;
        const char* end = std::to_address(text.end());
        return text.size() == digits && std::from_chars(std::to_address(text.begin()), end, value).ptr == end ? value : -1;
    }
};

inline listing list_delta(const location& table) {
    const delta_log log(table / delta_log_name);
    if (log.latest < 0) fail(table.path, "this is not a Delta table, because it has no commits in _delta_log; check the path");
    delta_snapshot snapshot(table);
    std::int64_t version = -1;
    if (!log.checkpoints.empty()) {
        version = log.checkpoints.rbegin()->first.first;
        for (const auto& [number, part] : log.checkpoints.rbegin()->second) snapshot.apply_checkpoint(part);
    }
    while (version < log.latest) {
        const auto commit = log.commits.find(++version);
        if (commit == log.commits.end()) {
            if (log.has_v2_checkpoint) refuse_delta(table, "the table feature v2Checkpoint");
            fail(table.path, "version " + std::to_string(version) +
                                 " is missing from the Delta log, and no complete checkpoint covers it; "
                                 "restore the log");
        }
        snapshot.apply_commit(commit->second);
    }
    return snapshot.files();
}

}  // namespace covey::data::detail::io
