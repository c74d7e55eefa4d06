// Labels every file in a folder with the model that serve_onnx serves, writes the labels as Parquet, and prints how often each occurs.
// After a failure, the same command continues where it stopped.
//   peerd run -n 3 batch_inference FOLDER OUT [--model FOLDER]
#include <covey/covey.hpp>
#include <covey/data.hpp>

#include "magika.hpp"

#include <iostream>

namespace data = covey::data;

struct labelled_file {
    std::string path;
    std::string label;
    float score = 0;
};

/// Each instance loads the model once.
class labeller {
public:
    labeller(covey::object<std::string> file, std::vector<std::string> labels) : m_network(std::move(file)), m_labels(std::move(labels)) {}

    covey::task<void> on_start() { return m_network.on_start(); }

    std::vector<labelled_file> operator()(std::span<const data::binary_file> files) {
        std::vector<labelled_file> results;
        std::vector<std::size_t> positions;
        std::vector<http::tensors> inputs;
        for (const data::binary_file& file : files) {
            const std::string_view content(reinterpret_cast<const char*>(file.bytes.data()), file.bytes.size());
            results.push_back({file.path, "blank", 1});
            if (content.find_first_not_of(white_space) == std::string_view::npos) continue;
            positions.push_back(results.size() - 1);
            inputs.push_back(features_of(content));
        }
        if (inputs.empty()) return results;
        const std::vector<http::tensors> outputs = m_network.infer(inputs);
        for (std::size_t i = 0; i < outputs.size(); ++i) {
            const file_type type = most_likely(outputs[i], m_labels);
            results[positions[i]].label = type.label;
            results[positions[i]].score = type.score;
        }
        return results;
    }

private:
    network m_network;
    std::vector<std::string> m_labels;
};

covey::task<void> batch_inference(covey::peer& self) {
    const auto args = self.args();
    if (args.size() != 3 && (args.size() != 5 || args[3] != "--model")) {
        throw std::invalid_argument("usage: batch_inference FOLDER OUT [--model FOLDER]");
    }
    const std::string folder = args.size() == 5 ? args[4] : MAGIKA_FOLDER;
    const auto model = co_await covey::put(read_file(folder + "/model.onnx"));

    const auto labelled = data::read_binary(args[1]).map_batches<labeller>({.batch_size = 4, .cores = 1}, model, read_labels(folder));
    co_await labelled.write_parquet(args[2], {.resume = true, .run = {.show_progress = true}});

    const auto counts = data::read_parquet(args[2]).group_by("label").aggregate(data::count()).sort(data::descending("count"), "label");
    const data::batch table = co_await counts.collect();
    std::cout << data::to_table(table);
}

int main(int argc, char** argv) { return covey::run(argc, argv, &batch_inference); }
