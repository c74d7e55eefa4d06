// Serves Magika, a trained model that recognises file types, through ONNX Runtime. `tools/deps onnx` installs both.
//   peerd run -n 3 serve_onnx [--port 8000] [--model FOLDER]
//   curl --data-binary @README.md localhost:8000/classify
#include <covey/covey.hpp>
#include <covey/http.hpp>
#include <covey/serve.hpp>

#include "magika.hpp"

#include <iostream>

namespace serve = covey::serve;

/// The first stage, which scales separately: from a file to a label.
struct classifier {
    serve::service<network> model;
    std::vector<std::string> labels;

    covey::task<file_type> classify(http::bytes file) const {
        const http::tensors outputs = co_await model.call<&network::infer>(features_of(file.data));
        co_return most_likely(outputs, labels);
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

covey::task<void> serve_onnx(covey::peer& self) {
    std::string port = "8000";
    std::string folder = MAGIKA_FOLDER;
    const auto args = self.args();
    for (std::size_t i = 1; i < args.size(); i += 2) {
        if (i + 1 == args.size() || (args[i] != "--port" && args[i] != "--model"))
            throw std::invalid_argument("usage: serve_onnx [--port N] [--model FOLDER]");
        (args[i] == "--port" ? port : folder) = args[i + 1];
    }
    const std::vector<std::string> labels = read_labels(folder);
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
