// Magika, a trained model that recognises file types, on ONNX Runtime. serve_onnx and batch_inference share it.
#pragma once

#include <covey/covey.hpp>
#include <covey/http/tensor.hpp>

#include <nlohmann/json.hpp>
#include <onnxruntime_cxx_api.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <sstream>

namespace http = covey::http;

constexpr std::int64_t input_width = 2048;  // a file's first and last 1024 bytes
constexpr std::int64_t max_rows = 64;       // per request, which bounds the memory of a batch
constexpr const char* input_name = "bytes";
constexpr const char* output_name = "target_label";
constexpr const char* white_space = " \t\n\r\v\f";

/// The model stage: runs the rows of several requests together.
class network {
public:
    explicit network(covey::object<std::string> file) : m_file(std::move(file)) {}

    covey::task<void> on_start() {
        const auto bytes = co_await m_file.get();
        m_environment.DisableTelemetryEvents();
        Ort::SessionOptions options;
        options.SetIntraOpNumThreads(1);
        m_session = Ort::Session(m_environment, bytes->data(), bytes->size(), options);
    }

    std::vector<http::tensors> infer(std::span<const http::tensors> batch) {
        std::vector<std::int32_t> rows;
        for (const http::tensors& request : batch) {
            if (request[0].shape[0] < 1 || request[0].shape[0] > max_rows)
                throw std::invalid_argument("send 1 to " + std::to_string(max_rows) + " rows");
            const auto& values = request[0].values<std::int32_t>();
            rows.insert(rows.end(), values.begin(), values.end());
        }
        const std::array<std::int64_t, 2> shape{std::ssize(rows) / input_width, input_width};
        const auto memory = Ort::MemoryInfo::CreateCpu(OrtArenaAllocator, OrtMemTypeDefault);
        const auto input = Ort::Value::CreateTensor(memory, rows.data(), rows.size(), shape.data(), shape.size());
        const auto outputs = m_session.Run(Ort::RunOptions(), &input_name, &input, 1, &output_name, 1);

        const std::int64_t width = outputs[0].GetTensorTypeAndShapeInfo().GetShape()[1];
        const float* scores = outputs[0].GetTensorData<float>();
        std::vector<http::tensors> results;
        for (const http::tensors& request : batch) {
            const std::int64_t count = request[0].shape[0];
            results.push_back({http::tensor{output_name, {count, width}, std::vector<float>(scores, scores + count * width)}});
            scores += count * width;
        }
        return results;
    }
    using batched = covey::methods<&network::infer>;

private:
    covey::object<std::string> m_file;
    Ort::Env m_environment{ORT_LOGGING_LEVEL_ERROR};
    Ort::Session m_session{nullptr};
};

/// Returns the model's input for a file: both ends without surrounding white space, and padding between them.
inline http::tensors features_of(std::string_view file) {
    constexpr std::size_t half = input_width / 2;
    constexpr std::int32_t padding = 256;
    const std::size_t first = file.find_first_not_of(white_space);
    if (first == std::string_view::npos) throw std::invalid_argument("the body is blank; send a file");
    const std::size_t end = file.find_last_not_of(white_space) + 1;
    std::vector<std::int32_t> row(input_width, padding);
    for (std::size_t i = 0; i < half; ++i) {
        if (first + i < file.size()) row[i] = static_cast<unsigned char>(file[first + i]);
        if (i < end) row[row.size() - 1 - i] = static_cast<unsigned char>(file[end - 1 - i]);
    }
    return {http::tensor{input_name, {1, input_width}, std::move(row)}};
}

struct file_type {
    std::string label;
    float score = 0;
};

inline file_type most_likely(const http::tensors& outputs, const std::vector<std::string>& labels) {
    const std::vector<float>& scores = outputs[0].values<float>();
    const auto best = static_cast<std::size_t>(std::ranges::max_element(scores) - scores.begin());
    return {labels.at(best), scores[best]};
}

inline std::string read_file(const std::string& path) {
    std::ostringstream text;
    if (!(text << std::ifstream(path, std::ios::binary).rdbuf()))
        throw std::runtime_error("cannot read " + path + "; name the model's folder with --model");
    return text.str();
}

inline std::vector<std::string> read_labels(const std::string& folder) {
    return nlohmann::json::parse(read_file(folder + "/config.min.json")).at("target_labels_space");
}
