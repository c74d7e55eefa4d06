// Labels photos with a pretrained image classifier, writes the labels as Parquet, and prints the most frequent ones. PHOTOS is a folder,
// or tar shards if it ends in .tar. Files that cannot be decoded are listed and left out. After a failure, the same command continues.
//   python examples/models/to_onnx.py resnet18.a1_in1k MODEL
//   peerd run -n 3 label_photos MODEL PHOTOS OUT
#include <covey/covey.hpp>
#include <covey/data.hpp>
#include <covey/data/image.hpp>

#include <nlohmann/json.hpp>
#include <onnxruntime_cxx_api.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <iostream>

namespace data = covey::data;

struct photo {
    std::string path;
    data::image picture;
};

struct labelled_photo {
    std::string path;
    std::string label;
    float score = 0;
};

/// The sizes that the model was trained with.
struct sizes {
    std::uint32_t scaled = 0;
    std::uint32_t cropped = 0;
};

photo prepare(std::string path, std::span<const std::uint8_t> file, sizes wanted) {
    const data::image scaled = data::resize_shorter_side(data::decode_image(file), wanted.scaled);
    return {std::move(path), data::center_crop(scaled, wanted.cropped, wanted.cropped)};
}

photo from_file(const data::binary_file& file, sizes wanted) { return prepare(file.path, file.bytes, wanted); }

photo from_sample(const data::tar_sample& sample, sizes wanted) {
    for (const data::sample_file& file : sample.files) {
        if (file.extension == "jpg" || file.extension == "jpeg" || file.extension == "png")
            return prepare(sample.shard + "/" + sample.key + "." + file.extension, file.bytes, wanted);
    }
    throw std::invalid_argument("the sample has no .jpg, .jpeg or .png file");
}

/// Each instance loads the model once. The model takes the pixels as they are decoded.
class classifier {
public:
    classifier(const std::string& file, std::vector<std::string> labels) : m_labels(std::move(labels)) {
        m_environment.DisableTelemetryEvents();
        Ort::SessionOptions options;
        options.SetIntraOpNumThreads(1);
        m_session = Ort::Session(m_environment, file.c_str(), options);
    }

    std::vector<labelled_photo> operator()(std::span<const photo> photos) {
        std::vector<std::uint8_t> pixels;
        for (const photo& each : photos) pixels.insert(pixels.end(), each.picture.pixels.begin(), each.picture.pixels.end());
        const std::array<std::int64_t, 4> shape{std::ssize(photos), photos[0].picture.height, photos[0].picture.width, 3};
        const auto memory = Ort::MemoryInfo::CreateCpu(OrtArenaAllocator, OrtMemTypeDefault);
        const auto input = Ort::Value::CreateTensor(memory, pixels.data(), pixels.size(), shape.data(), shape.size());
        const char* const input_name = "pixels";
        const char* const output_name = "scores";
        const auto outputs = m_session.Run(Ort::RunOptions(), &input_name, &input, 1, &output_name, 1);

        std::vector<labelled_photo> results;
        const auto* scores = outputs[0].GetTensorData<float>();
        for (const photo& each : photos) {
            const float* const best = std::max_element(scores, scores + m_labels.size());
            results.push_back({each.path, m_labels[static_cast<std::size_t>(best - scores)], *best});
            scores += m_labels.size();
        }
        return results;
    }

private:
    std::vector<std::string> m_labels;
    Ort::Env m_environment{ORT_LOGGING_LEVEL_ERROR};
    Ort::Session m_session{nullptr};
};

covey::task<void> label_photos(covey::peer& self) {
    const auto args = self.args();
    if (args.size() != 4) throw std::invalid_argument("usage: label_photos MODEL PHOTOS OUT");
    std::ifstream description(args[1] + "/model.json");
    if (!description) throw std::invalid_argument(args[1] + " has no model.json; make the folder with examples/models/to_onnx.py");
    const nlohmann::json model = nlohmann::json::parse(description);
    const sizes wanted{model.at("scaled"), model.at("cropped")};
    const std::vector<std::string> labels = model.at("labels");

    const data::dataset<photo> photos = args[2].ends_with(".tar") ? data::read_tar(args[2]).map(covey::fn<from_sample>, wanted)
                                                                  : data::read_binary(args[2]).map(covey::fn<from_file>, wanted);
    const auto labelled = photos.skip_errors().map_batches<classifier>({.batch_size = 4, .cores = 1}, args[1] + "/model.onnx", labels);
    co_await labelled.write_parquet(args[3], {.resume = true, .run = {.show_progress = true}});

    const auto counts =
        data::read_parquet(args[3]).group_by("label").aggregate(data::count()).sort(data::descending("count"), "label").limit(10);
    const data::batch table = co_await counts.collect();
    std::cout << data::to_table(table);
}

int main(int argc, char** argv) { return covey::run(argc, argv, &label_photos); }
