// The serve_onnx example against ONNX Runtime called directly.
#include <cluster/process.hpp>

#include <catch2/catch.hpp>
#include <httplib.h>
#include <nlohmann/json.hpp>
#include <onnxruntime_cxx_api.h>

#include <array>
#include <future>
#include <random>

namespace serve_test::onnx {

using namespace std::chrono_literals;
using nlohmann::json;

constexpr std::int64_t width = 2048;

std::vector<float> run_directly(Ort::Session& session, std::vector<std::int32_t> rows) {
    const char* const input_name = "bytes";
    const char* const output_name = "target_label";
    const std::array<std::int64_t, 2> shape{std::ssize(rows) / width, width};
    const auto memory = Ort::MemoryInfo::CreateCpu(OrtArenaAllocator, OrtMemTypeDefault);
    const auto input = Ort::Value::CreateTensor(memory, rows.data(), rows.size(), shape.data(), shape.size());
    const auto outputs = session.Run(Ort::RunOptions(), &input_name, &input, 1, &output_name, 1);
    const float* const scores = outputs[0].GetTensorData<float>();
    return {scores, scores + outputs[0].GetTensorTypeAndShapeInfo().GetElementCount()};
}

httplib::Response post(const std::string& url, const std::string& path, const std::string& body) {
    httplib::Client client(url);
    client.set_read_timeout(60s);
    const httplib::Result response = client.Post(path, body, "application/json");
    return response ? *response : httplib::Response();
}

std::vector<float> run_served(const std::string& url, const std::vector<std::int32_t>& rows) {
    json request;
    request["inputs"][0] = {{"name", "bytes"}, {"datatype", "INT32"}, {"shape", {std::ssize(rows) / width, width}}, {"data", rows}};
    return json::parse(post(url, "/v2/models/magika/infer", request.dump()).body).at("outputs").at(0).at("data");
}

TEST_CASE("served answers equal ONNX Runtime's own", "[serve][busy]") {
    covey_test::process job = covey_test::peerd({"run", "-n", "2", covey_test::program("serve_onnx"), "--port", "0"});
    const std::string url = job.expect("listening on ", 60s);
    const std::string folder = MAGIKA_FOLDER;
    Ort::Env environment(ORT_LOGGING_LEVEL_ERROR);
    environment.DisableTelemetryEvents();
    Ort::SessionOptions options;
    options.SetIntraOpNumThreads(1);
    Ort::Session session(environment, (folder + "/model.onnx").c_str(), options);

    const std::string text = covey_test::read_file(folder + "/README.md");
    const std::string config = covey_test::read_file(folder + "/config.min.json");
    const std::string corpus = text + config + covey_test::read_file(folder + "/model.onnx").substr(0, 20'000);
    std::mt19937 random(1);
    std::vector<std::vector<std::int32_t>> inputs(16);
    for (auto& rows : inputs) {
        const std::size_t size = (1 + random() % 3) * width;
        for (const char c : corpus.substr(random() % (corpus.size() - size), size)) rows.push_back(static_cast<unsigned char>(c));
    }

    std::vector<std::future<std::vector<float>>> concurrent(inputs.size());
    for (std::size_t i = 0; i < inputs.size(); ++i) concurrent[i] = std::async(std::launch::async, run_served, url, inputs[i]);
    for (const auto& each : concurrent) each.wait();
    for (std::size_t i = 0; i < inputs.size(); ++i) {
        const std::vector<float> expected = run_directly(session, inputs[i]);
        CHECK(run_served(url, inputs[i]) == expected);
        // ONNX Runtime may round differently in a batch of another size.
        CHECK_THAT(concurrent[i].get(), Catch::Approx(expected).margin(1e-5F));
    }

    CHECK(json::parse(post(url, "/classify", text).body).at("label") == "markdown");
    CHECK(json::parse(post(url, "/classify", json::parse(config).dump(2)).body).at("label") == "json");
    CHECK(post(url, "/classify", "").status == 400);
    job.signal(SIGTERM);
    CHECK(job.wait() == 128 + SIGTERM);
}

}  // namespace serve_test::onnx
