// Counts, shows or converts a dataset of any format, alone or on many peers:
//   dataset count sales.csv
//   peerd run -n 4 dataset convert 'logs/**/*.jsonl' logs-parquet
#include <covey/covey.hpp>
#include <covey/data.hpp>

#include <iostream>

#include <unistd.h>

namespace data = covey::data;

constexpr const char* usage = R"(usage: dataset count PATH [OPTION...]      prints the number of rows
       dataset show PATH [OPTION...]       prints the first rows
       dataset convert IN OUT [OPTION...]  writes Parquet: one file if OUT ends in .parquet, otherwise a folder.
                                           If OUT ends in .csv, .tsv or .jsonl, it is a file of that format
       dataset to-delta IN OUT [OPTION...] writes a Delta Lake table
options: --rows N, --overwrite, --resume, --skip-bad, --format parquet|csv|jsonl|ipc|text|binary|delta|documents|tar,
         --column-types a=string,b=double
to write: --append, --new-files-only, --feed NAME, --if-changed keep|restart, --add-columns, --partition-by a,b
for CSV: --delimiter C, --decimal-point C, --thousands-separator C, --header present|absent, --skip-lines N, --encoding windows_1252,
         --keep-spaces, --trim-spaces, --empty-rows skip|keep, --quoting, --no-quoting
)";

struct request {
    std::vector<std::string> words;
    std::int64_t rows = 20;
    data::file_format format = data::file_format::automatic;
    data::read_options reading;
    data::write_options writing;
};

/// Returns the enumerator at the position of `value` among the names.
template <class Enum>
Enum choice(const std::string& value, std::initializer_list<std::string_view> names) {
    const auto* const found = std::find(names.begin(), names.end(), value);
    if (found == names.end()) throw std::invalid_argument("unknown value " + value);
    return static_cast<Enum>(found - names.begin());
}

char character(const std::string& value) {
    if (value.size() != 1 && value != "\\t") throw std::invalid_argument(value + " is not one character");
    return value.size() == 1 ? value[0] : '\t';
}

int number(const std::string& value) {
    if (value.empty() || value.size() > 9 || value.find_first_not_of("0123456789") != std::string::npos) {
        throw std::invalid_argument(value + " is not a number from 0 to 999999999");
    }
    return std::stoi(value);
}

request parse(std::span<const std::string> args) {
    request asked;
    data::csv_read_options& csv = asked.reading.csv;
    for (std::size_t i = 1; i < args.size(); ++i) {
        const std::string& arg = args[i];
        const auto value = [&]() -> const std::string& {
            return ++i < args.size() ? args[i] : throw std::invalid_argument(arg + " needs a value");
        };
        if (!arg.starts_with("--")) {
            asked.words.push_back(arg);
        } else if (arg == "--rows") {
            asked.rows = number(value());
        } else if (arg == "--overwrite") {
            asked.writing.overwrite = true;
        } else if (arg == "--resume") {
            asked.writing.resume = true;
        } else if (arg == "--append") {
            asked.writing.append = true;
        } else if (arg == "--new-files-only") {
            asked.writing.new_files_only = true;
        } else if (arg == "--feed") {
            asked.writing.feed = value();
        } else if (arg == "--if-changed") {
            asked.writing.if_changed = choice<data::changed_write>(value(), {"refuse", "keep", "restart"});
        } else if (arg == "--add-columns") {
            asked.writing.add_columns = true;
        } else if (arg == "--partition-by") {
            asked.writing.partition_by = value();
        } else if (arg == "--skip-bad") {
            asked.reading.on_bad_input = data::bad_input::skip;
        } else if (arg == "--format") {
            asked.format = choice<data::file_format>(
                value(), {"automatic", "parquet", "csv", "jsonl", "ipc", "text", "binary", "delta", "documents", "tar"});
        } else if (arg == "--column-types") {
            asked.reading.column_types = value();
        } else if (arg == "--delimiter") {
            csv.delimiter = character(value());
        } else if (arg == "--decimal-point") {
            csv.decimal_point = character(value());
        } else if (arg == "--thousands-separator") {
            csv.thousands_separator = character(value());
        } else if (arg == "--header") {
            csv.header = choice<data::csv_header>(value(), {"automatic", "present", "absent"});
        } else if (arg == "--keep-spaces") {
            csv.keep_spaces = true;
        } else if (arg == "--trim-spaces") {
            csv.trim_spaces = true;
        } else if (arg == "--empty-rows") {
            csv.empty_rows = choice<data::csv_empty_rows>(value(), {"automatic", "skip", "keep"});
        } else if (arg == "--quoting" || arg == "--no-quoting") {
            csv.quoting = arg == "--quoting";
        } else if (arg == "--skip-lines") {
            csv.skip_lines = number(value());
        } else if (arg == "--encoding") {
            csv.encoding = choice<data::csv_encoding>(value(), {"automatic", "utf8", "utf16le", "utf16be", "windows_1252"});
        } else {
            throw std::invalid_argument("unknown option " + arg);
        }
    }
    const std::string command = asked.words.empty() ? "" : asked.words[0];
    const bool writes = command == "convert" || command == "to-delta";
    if (command != "count" && command != "show" && !writes) throw std::invalid_argument("name a command");
    if (asked.words.size() != (writes ? 3 : 2)) throw std::invalid_argument("wrong number of paths");
    return asked;
}

covey::task<int> dataset(covey::peer& self) {
    request asked;
    try {
        asked = parse(self.args());
    } catch (const std::invalid_argument& e) {
        std::cerr << "dataset: " << e.what() << "\n" << usage;
        co_return 2;
    }
    const data::dataset<> rows = data::read(asked.words[1], asked.reading, asked.format);
    if (asked.words[0] == "count") {
        const std::int64_t count = co_await rows.count();
        std::cout << count << "\n";
    } else if (asked.words[0] == "show") {
        const data::batch first = co_await rows.limit(asked.rows).collect();
        std::cout << data::to_table(first);
    } else {
        const std::string& out = asked.words[2];
        asked.writing.run.show_progress = ::isatty(STDERR_FILENO) != 0;
        const auto write = asked.words[0] == "to-delta"                     ? &data::dataset<>::write_delta
                           : out.ends_with(".csv") || out.ends_with(".tsv") ? &data::dataset<>::write_csv
                           : out.ends_with(".jsonl")                        ? &data::dataset<>::write_json_lines
                                                                            : &data::dataset<>::write_parquet;
        co_await (rows.*write)(out, asked.writing);
    }
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, dataset); }
