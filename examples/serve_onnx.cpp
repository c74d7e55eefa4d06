// Serves Magika, a trained model that recognises file types, through ONNX Runtime. `tools/deps onnx` installs both.
//   peerd run -n 3 serve_onnx [--port 8000] [--model FOLDER]
//   curl --data-binary @README.md localhost:8000/classify
#include <covey/covey.hpp>
#include <covey/http.hpp>
#include <covey/serve.hpp>

#include <nlohmann/json.hpp>
#include <onnxruntime_cxx_api.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <iostream>
#include <sstream>

namespace http = covey::http;
namespace serve = covey::serve;

constexpr std::int64_t input_width = 2048;  // a file's first and last 1024 bytes
constexpr std::int64_t max_rows = 64;       // per request, which bounds the memory of a batch
constexpr const char* input_name = "bytes";
constexpr const char* output_name = "target_label";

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
http::tensors features_of(std::string_view file) {
    constexpr std::size_t half = input_width / 2;
    constexpr std::int32_t padding = 256;
    constexpr const char* spaces = " \t\n\r\v\f";
    const std::size_t first = file.find_first_not_of(spaces);
    if (first == std::string_view::npos) throw std::invalid_argument("the body is blank; send a file");
    const std::size_t end = file.find_last_not_of(spaces) + 1;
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

/// The first stage, which scales separately: from a file to a label.
struct classifier {
    serve::service<network> model;
    std::vector<std::string> labels;

    covey::task<file_type> classify(http::bytes file) const {
        const http::tensors outputs = co_await model.call<&network::infer>(features_of(file.data));
        const std::vector<float>& scores = outputs[0].values<float>();
        const auto best = static_cast<std::size_t>(std::ranges::max_element(scores) - scores.begin());
        file_type type{labels.at(best), scores[best]};
        co_return type;
    }
    using runs_beside = covey::methods<&classifier::classify>;
};

http::routes make_routes(const serve::service<classifier>& front, const serve::service<network>& model, std::int64_t label_count) {
    http::routes routes;
    routes.post<&classifier::classify>("/classify", front);
    const http::model_info info{
        .name = "magika", .inputs = {{input_name, "INT32", {-1, input_width}}}, .outputs = {{output_name, "FP32", {-1, label_count}}}};
    http::add_model<&network::infer>(routes, info, model);
    return routes;
}

std::string read_file(const std::string& path) {
    std::ostringstream text;
    if (!(text << std::ifstream(path, std::ios::binary).rdbuf()))
        throw std::runtime_error("cannot read " + path + "; name the model's folder with --model");
    return text.str();
}

covey::task<void> serve_onnx(covey::peer& self) {
    std::string port = "8000";
    std::string folder = MAGIKA_FOLDER;
    const auto args = self.args();
    for (std::size_t i = 1; i < args.size(); i += 2) {
        if (i + 1 == args.size() || (args[i] != "--port" && args[i] != "--model"))
            throw std::invalid_argument("usage: serve_onnx [--port N] [--model FOLDER]");
        (args[i] == "--port" ? port : folder) = args[i + 1];
    }
    const std::vector<std::string> labels = nlohmann::json::parse(read_file(folder + "/config.min.json")).at("target_labels_space");
    const auto file = co_await covey::put(read_file(folder + "/model.onnx"));

    const auto model =
        co_await serve::deploy<network>({.name = "magika", .max_instances = 8, .cores = 1, .max_batch_size = 4, .idempotent = true}, file);
    const auto front =
        co_await serve::deploy<classifier>({.name = "classifier", .max_concurrency = 256, .idempotent = true}, model, labels);

    const std::string address = "127.0.0.1:" + port;
    const http::routes routes = make_routes(front, model, std::ssize(labels));
    const http::server server = co_await http::start({.bind = address}, routes);
    std::cout << "listening on " << server.url() << std::endl;
    co_await server.wait();
}

int main(int argc, char** argv) { return covey::run(argc, argv, &serve_onnx); }
