// The stored formats of output: the manifest of a committed folder, ledgers, and the records of a write in progress.
#pragma once

#include <covey/data/impl/io/partitions.ipp>
#include <covey/util/hex.hpp>
#include <covey/util/read_number.hpp>
#include <covey/wire/json.hpp>

#include <arrow/util/base64.h>
#include <nlohmann/json.hpp>

#include <optional>
#include <span>

namespace covey::data::detail::io {

/// Version 2 has added partition columns, 3 the input of a partition, 4 the code of a write, and 5 the ledger.
inline constexpr int record_version = 5;
inline constexpr std::string_view manifest_name = "_covey_manifest.json";
inline constexpr std::string_view staging_name = "_covey_staging";
inline constexpr std::string_view write_record_name = "_write.json";

/// Identifies a write across the runs that resume it.
struct write_identity {
    std::string id{};
    std::string extension{};  ///< of its files
    std::string fingerprint{};
    std::string layout{};
    std::optional<std::string> inputs{};
    std::string schema{};  ///< saved; empty if unknown
    std::vector<std::string> partition_by{};
    code_identity code{};
    int engine = 0;
    std::map<std::uint32_t, std::string> pool_columns{};
    bool has_gaps = false;  ///< the commit lacks rows that have failed
};

/// A file of one partition.
struct partition_file {
    std::size_t partition = 0;
    std::string name{};  ///< below the folder; empty if the partition has no file
    std::int64_t rows = 0;
    std::int64_t bytes = 0;
    partition_list values{};  ///< of a staged file; a committed one has them in its name
};

/// The files of a partition that is finished. There is at least one entry.
struct accepted_files {
    std::vector<partition_file> files{};
    std::string input{};  ///< what the partition has read, if that identifies it
    skipped_counts skipped{};
    failed_hashes failed{};
};

/// The files of a committed folder.
struct manifest {
    write_identity write{};
    std::vector<partition_file> files{};
    std::vector<std::string> receipts{};  ///< only read; see receipts.ipp
    ledger recorded{};
};

/// A part of a Delta table's ledger.
struct ledger_segment {
    std::string parent{};  ///< the name of the one that it adds to, if there is one
    ledger added{};
    std::int64_t time = 0;  ///< in milliseconds, of the last files with rows that it covers; 0 if unknown
};

/// The state of a write that is not committed, or not cleaned up.
struct write_record {
    write_identity write{};
    std::string run{};                      ///< the run that owns the staging folder
    std::vector<std::string> publishing{};  ///< on S3: files to remove if the manifest was not written
    std::vector<std::string> replaced{};    ///< on S3: files to remove if it was
};

/// Returns the value of a number, which has this many digits unless that is 0. Returns -1 for other text.
inline std::int64_t count_in(std::string_view text, std::size_t digits = 0) {
    std::uint64_t value = UINT64_MAX;
    const bool is_whole = util::read_number(text, value).ptr == std::to_address(text.end());
    return is_whole && value < INT64_MAX && (digits == 0 || text.size() == digits) ? static_cast<std::int64_t>(value) : -1;
}

/// Writes hashes as 16 digits each.
inline std::string hashes_text(std::span<const std::uint64_t> hashes) {
    std::string text;
    for (const std::uint64_t each : hashes) text += util::to_hex(each);
    return text;
}

/// Throws data_error for other text.
inline std::vector<std::uint64_t> parse_hashes(std::string_view text) {
    constexpr std::size_t digits = 16;
    std::vector<std::uint64_t> hashes;
    for (; !text.empty(); text.remove_prefix(digits)) {
        const std::optional<std::uint64_t> hash = text.size() < digits ? std::nullopt : util::from_hex(text.substr(0, digits));
        if (!hash) throw data_error("a list of hashes in the records of an earlier run is damaged; write again without `resume`");
        hashes.push_back(*hash);
    }
    return hashes;
}

// The caller's texts are percent-encoded, because JSON cannot hold arbitrary bytes.
inline nlohmann::json encode(const write_identity& write) {
    nlohmann::json json{{"id", write.id},
                        {"extension", write.extension},
                        {"fingerprint", arrow::util::UriEscape(write.fingerprint)},
                        {"layout", arrow::util::UriEscape(write.layout)}};
    if (write.inputs) json["inputs"] = arrow::util::UriEscape(*write.inputs);
    if (!write.schema.empty()) json["schema"] = arrow::util::base64_encode(write.schema);
    for (const std::string& name : write.partition_by) json["partition_by"].push_back(arrow::util::UriEscape(name));
    if (!write.code.program.empty()) {
        json["code"] = {{"program", write.code.program}, {"functions", write.code.functions}, {"arguments", write.code.arguments}};
    }
    json["engine"] = write.engine;
    for (const auto& each : write.pool_columns)
        json["pools"].push_back({{"id", each.first}, {"schema", arrow::util::base64_encode(each.second)}});
    if (write.has_gaps) json["gaps"] = true;
    return json;
}

inline nlohmann::json encode(const partition_file& file) {
    nlohmann::json json{{"partition", file.partition}, {"name", file.name}, {"rows", file.rows}, {"bytes", file.bytes}};
    if (!file.values.empty()) json["folders"] = hive_folders(file.values);
    return json;
}

inline nlohmann::json encode(const accepted_files& accepted) {
    nlohmann::json json;
    if (!accepted.input.empty()) json["input"] = accepted.input;
    if (!accepted.skipped.empty()) json["skipped"] = accepted.skipped;
    for (const auto& each : accepted.failed) json["failed"].push_back({{"id", each.first}, {"rows", hashes_text(each.second)}});
    for (const partition_file& file : accepted.files) json["parts"].push_back(encode(file));
    return json;
}

/// A file is `width` hashes, in the order of ledger_entry.
inline nlohmann::json encode(const file_list& list) {
    std::array<std::string, 2> texts;
    for (const auto& each : list.entries) {
        const ledger_entry& entry = each.second;
        texts.at(entry.is_unsure ? 1 : 0) +=
            hashes_text(std::array{entry.name, entry.content, entry.place, entry.stamp}) + hashes_text(entry.sample);
    }
    nlohmann::json json{{"width", 4 + row_sample().size()}, {"files", texts[0]}, {"unsure", texts[1]}, {"tables", nlohmann::json::array()}};
    for (const auto& [id, mark] : list.tables)
        json["tables"].push_back({{"id", id}, {"place", mark.place}, {"version", mark.version}, {"files", mark.files}});
    return json;
}

inline nlohmann::json encode(const ledger& recorded) {
    nlohmann::json json{
        {"loaded", encode(recorded.loaded)}, {"unrecorded", recorded.has_unrecorded_rows}, {"feeds", nlohmann::json::array()}};
    for (const auto& [name, feed] : recorded.feeds) {
        nlohmann::json& own = json["feeds"].emplace_back(encode(feed.files));
        own.update({{"name", arrow::util::UriEscape(name)},
                    {"plan", feed.state.plan},
                    {"program", feed.state.program},
                    {"functions", feed.state.functions}});
        for (const auto& [source, saved] : feed.state.columns)
            own["columns"].push_back({{"source", source}, {"schema", arrow::util::base64_encode(saved)}});
        for (const row_gap& gap : feed.state.gaps)
            own["gaps"].push_back(
                {{"source", gap.source}, {"contents", gap.contents}, {"function", gap.function}, {"rows", hashes_text(gap.rows)}});
    }
    return json;
}

inline nlohmann::json encode(const ledger_segment& segment) {
    return {{"parent", segment.parent}, {"time", segment.time}, {"ledger", encode(segment.added)}};
}

inline nlohmann::json encode(const manifest& committed) {
    nlohmann::json json = encode(committed.write);
    json["files"] = nlohmann::json::array();
    for (const partition_file& file : committed.files) json["files"].push_back(encode(file));
    if (!committed.recorded.empty()) json["ledger"] = encode(committed.recorded);
    return json;
}

inline nlohmann::json encode(const write_record& record) {
    nlohmann::json json = encode(record.write);
    json["run"] = record.run;
    json["publishing"] = record.publishing;
    json["replaced"] = record.replaced;
    return json;
}

/// Files that a record names may be removed, so they must be in the record's own folder, or in `key=value` folders below it.
inline std::string decode_name(const nlohmann::json& json) {
    std::string name = json.get<std::string>();
    std::vector<std::string_view> parts = arrow::internal::SplitString(name, '/');
    const bool is_file = parts.back() != "." && parts.back() != ".." && (parts.size() == 1 || !parts.back().empty());
    parts.pop_back();
    if (!is_file || std::ranges::any_of(parts, [](std::string_view folder) { return folder.find('=') == std::string_view::npos; })) {
        throw std::invalid_argument(name + " is not a file name");
    }
    return name;
}

inline std::string decode_schema(const nlohmann::json& json) {
    std::string saved = value_of(arrow::Result<std::string>(arrow::util::base64_decode(json.get<std::string>())));
    load_schema(saved);  // throws if it is damaged
    return saved;
}

inline void decode(const nlohmann::json& json, write_identity& write) {
    write.id = decode_name(json.at("id"));
    write.extension = json.at("extension").get<std::string>();
    write.fingerprint = arrow::util::UriUnescape(json.at("fingerprint").get<std::string>());
    write.layout = arrow::util::UriUnescape(json.at("layout").get<std::string>());
    if (json.contains("inputs")) write.inputs = arrow::util::UriUnescape(json.at("inputs").get<std::string>());
    if (json.contains("schema")) write.schema = decode_schema(json.at("schema"));
    for (const nlohmann::json& name : json.value("partition_by", nlohmann::json::array())) {
        write.partition_by.push_back(arrow::util::UriUnescape(name.get<std::string>()));
    }
    if (const auto code = json.find("code"); code != json.end()) {
        write.code = {code->at("program").get<std::string>(), code->at("functions").get<std::string>(),
                      code->at("arguments").get<std::string>()};
    }
    write.engine = json.value("engine", 0);
    for (const nlohmann::json& pool : json.value("pools", nlohmann::json::array())) {
        std::string saved = decode_schema(pool.at("schema"));
        if (!saved.empty()) write.pool_columns[wire::from_json<std::uint32_t>(pool.at("id"))] = std::move(saved);
    }
    write.has_gaps = json.value("gaps", false);
}

inline void decode(const nlohmann::json& json, partition_file& file) {
    file = {wire::from_json<std::size_t>(json.at("partition")), decode_name(json.at("name")),
            wire::from_json<std::int64_t>(json.at("rows")), wire::from_json<std::int64_t>(json.at("bytes")),
            parse_hive_path(json.value("folders", ""))};
}

inline void decode(const nlohmann::json& json, accepted_files& accepted) {
    if (!json.contains("parts")) return decode(json, accepted.files.emplace_back());
    for (const nlohmann::json& file : json.at("parts")) decode(file, accepted.files.emplace_back());
    accepted.input = json.value("input", "");
    accepted.skipped = json.value("skipped", skipped_counts());
    for (const nlohmann::json& each : json.value("failed", nlohmann::json::array()))
        accepted.failed[wire::from_json<std::uint32_t>(each.at("id"))] = parse_hashes(each.at("rows").get<std::string>());
    const auto is_count = [](const auto& each) { return each.second >= 0 && each.second <= INT32_MAX; };
    if (!std::ranges::all_of(accepted.skipped, is_count)) throw std::invalid_argument("a number of skipped rows is invalid");
    if (accepted.files.empty()) throw std::invalid_argument("it names no file");
}

inline void decode(const nlohmann::json& json, file_list& list) {
    const std::size_t width = json.value("width", std::size_t{5});
    for (const bool is_unsure : {false, true}) {
        const std::vector<std::uint64_t> hashes = parse_hashes(json.at(is_unsure ? "unsure" : "files").get_ref<const std::string&>());
        if (width < 5 || hashes.size() % width != 0) throw std::invalid_argument("a list of files is incomplete");
        for (std::size_t i = 0; i < hashes.size(); i += width) {
            ledger_entry entry{hashes[i], hashes[i + 1], hashes[i + 2], hashes[i + 3], {}, is_unsure};
            std::copy_n(&hashes[i + 4], std::min(width - 4, entry.sample.size()), entry.sample.begin());
            list.add(entry);
        }
    }
    for (const nlohmann::json& each : json.at("tables")) {
        list.tables[wire::from_json<std::uint64_t>(each.at("id"))] = {wire::from_json<std::uint64_t>(each.at("place")),
                                                                      wire::from_json<std::int64_t>(each.at("version")),
                                                                      wire::from_json<std::int64_t>(each.at("files"))};
    }
}

inline void decode(const nlohmann::json& json, ledger& recorded) {
    decode(json.at("loaded"), recorded.loaded);
    recorded.has_unrecorded_rows = json.at("unrecorded").get<bool>();
    for (const nlohmann::json& own : json.at("feeds")) {
        feed_record& feed = recorded.feeds[arrow::util::UriUnescape(own.at("name").get<std::string>())];
        decode(own, feed.files);
        feed.state = {wire::from_json<std::uint64_t>(own.at("plan")), own.at("program").get<std::string>(),
                      own.at("functions").get<std::string>()};
        for (const nlohmann::json& each : own.value("columns", nlohmann::json::array()))
            feed.state.columns[wire::from_json<std::size_t>(each.at("source"))] = decode_schema(each.at("schema"));
        for (const nlohmann::json& gap : own.value("gaps", nlohmann::json::array())) {
            feed.state.gaps.push_back({wire::from_json<std::size_t>(gap.at("source")), gap.at("contents").get<std::set<std::uint64_t>>(),
                                       wire::from_json<std::size_t>(gap.at("function")), parse_hashes(gap.at("rows").get<std::string>())});
        }
    }
}

inline void decode(const nlohmann::json& json, ledger_segment& segment) {
    segment.parent = decode_name(json.at("parent"));
    decode(json.at("ledger"), segment.added);
    segment.time = json.value("time", std::int64_t{0});
}

inline void decode(const nlohmann::json& json, manifest& committed) {
    decode(json, committed.write);
    for (const nlohmann::json& file : json.at("files")) decode(file, committed.files.emplace_back());
    committed.receipts = json.value("receipts", std::vector<std::string>());
    if (json.contains("ledger")) decode(json.at("ledger"), committed.recorded);
}

inline void decode(const nlohmann::json& json, write_record& record) {
    decode(json, record.write);
    record.run = json.at("run").get<std::string>();
    for (const nlohmann::json& name : json.at("publishing")) record.publishing.push_back(decode_name(name));
    for (const nlohmann::json& name : json.at("replaced")) record.replaced.push_back(decode_name(name));
}

template <class Record>
std::string record_text(const Record& record) {
    nlohmann::json json = encode(record);
    json["version"] = record_version;
    return json.dump(1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

/// Throws if the text is damaged or has a newer version.
template <class Record>
Record parse_record(const std::string& path, const std::string& text) {
    Record record;
    std::int64_t version = 0;
    try {
        const nlohmann::json json = nlohmann::json::parse(text);
        version = wire::from_json<std::int64_t>(json.at("version"));
        if (version <= record_version) decode(json, record);
    } catch (const std::exception& error) {
        fail(path, std::string("the file is damaged (") + error.what() + "); remove its folder and write the output again");
    }
    if (version > record_version) {
        fail(path, "the file has format version " + std::to_string(version) + ", and this build reads up to version " +
                       std::to_string(record_version) + "; use a newer version of covey");
    }
    return record;
}

template <class Record>
Record read_record(const location& file) {
    return parse_record<Record>(file.path, file.read());
}

template <class Record>
std::optional<Record> find_record(const location& file) {
    if (!file.info().IsFile()) return std::nullopt;
    return read_record<Record>(file);
}

}  // namespace covey::data::detail::io
