// Reading Arrow IPC. A split of a file is a range of record batches, and a stream is one split.
#pragma once

#include <covey/data/impl/io/bad_input.ipp>

#include <arrow/ipc/reader.h>

namespace covey::data::detail::io {

inline constexpr std::string_view ipc_stream_mark = "stream";
inline constexpr std::string_view ipc_failure = "cannot read the file as Arrow IPC";

inline arrow::ipc::IpcReadOptions ipc_options() {
    arrow::ipc::IpcReadOptions options = arrow::ipc::IpcReadOptions::Defaults();
    options.use_threads = false;
    return options;
}

inline file_layout inspect_ipc(const input_file& file, std::int64_t split_bytes) {
    const auto input = open_file(file);
    const std::string magic = value_of(input->ReadAt(0, std::min<std::int64_t>(file.size, 6)), ipc_failure)->ToString();
    if (magic.starts_with("FEA1")) fail(file.path, "Feather version 1 is not supported; save the file as Feather version 2");
    if (magic != "ARROW1") {
        const auto stream = value_of(arrow::ipc::RecordBatchStreamReader::Open(open_stream(file), ipc_options()), ipc_failure);
        return {stream->schema(), {{.file = file, .bytes = file.size, .details = std::string(ipc_stream_mark)}}};
    }
    const auto reader = value_of(arrow::ipc::RecordBatchFileReader::Open(input, ipc_options()), ipc_failure);
    file_layout layout{.schema = reader->schema()};
    if (layout.schema->HasMetadata()) layout.rows = reader->CountRows().ValueOr(-1);  // for the index of pandas
    const std::int64_t count = reader->num_record_batches();
    const std::int64_t batch_bytes = file.size / std::max<std::int64_t>(count, 1) + 1;
    const std::int64_t step = std::clamp<std::int64_t>(split_bytes / batch_bytes, 1, count + 1);
    for (std::int64_t begin = 0; begin < count; begin += step) {
        const std::int64_t end = std::min(begin + step, count);
        layout.splits.push_back({.file = file, .begin = begin, .end = end, .bytes = (end - begin) * batch_bytes});
    }
    return layout;
}

class ipc_reader final : public batch_reader {
public:
    ipc_reader(const split& part, const file_request& request) : m_part(part), m_skipped(request.skipped), m_next(part.begin) {
        arrow::ipc::IpcReadOptions options = ipc_options();
        if (part.details == ipc_stream_mark) {
            m_stream = value_of(arrow::ipc::RecordBatchStreamReader::Open(open_stream(part.file), options), ipc_failure);
            return;
        }
        const auto input = open_file(part.file);
        const schema_ptr own = value_of(arrow::ipc::RecordBatchFileReader::Open(input, options), ipc_failure)->schema();
        for (const auto& field : request.columns->fields()) {
            if (const int index = find_column(*own, field->name()); index >= 0) options.included_fields.push_back(index);
        }
        // An empty list would select all columns.
        if (options.included_fields.empty() && own->num_fields() > 0) options.included_fields.push_back(0);
        m_file = value_of(arrow::ipc::RecordBatchFileReader::Open(input, options), ipc_failure);
    }

    batch next() override {
        while (m_stream != nullptr || m_next < m_part.end) {
            const int index = static_cast<int>(m_next++);
            try {
                const batch rows = value_of(m_stream != nullptr ? m_stream->Next() : m_file->ReadRecordBatch(index));
                if (rows != nullptr) check(rows->ValidateFull());  // Arrow trusts the offsets in a file
                return rows;
            } catch (const data_error& error) {
                bad_record record = blame_contents(m_part.file, error);
                record.position = "record batch " + std::to_string(m_next) + (m_stream != nullptr ? " to the end" : "");
                record.cause = "the Arrow data is damaged (" + record.cause + "); replace the file";
                report(m_skipped, std::move(record));
                m_stream.reset();
            }
        }
        return nullptr;
    }

    std::string position(std::int64_t row) const override {
        return "row " + std::to_string(row + 1) + " of record batch " + std::to_string(m_next);
    }

private:
    split m_part;
    std::vector<bad_record>* m_skipped;
    std::int64_t m_next;
    std::shared_ptr<arrow::ipc::RecordBatchFileReader> m_file;
    std::shared_ptr<arrow::RecordBatchReader> m_stream;
};

}  // namespace covey::data::detail::io
