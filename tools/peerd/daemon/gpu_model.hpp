// The label by which a job or function asks for a model of GPU.
#pragma once

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <string>

namespace peerd {

/// Returns the first word with a digit: "A100" for "NVIDIA A100-SXM4-80GB", and "4090" for "NVIDIA GeForce RTX 4090".
inline std::string short_gpu_model(std::string name) {
    std::ranges::replace(name, '-', ' ');
    std::istringstream words(name);
    for (std::string word; words >> word;) {
        if (word.find_first_of("0123456789") != std::string::npos) return word;
    }
    return {};
}

/// Returns an empty text unless all GPUs of this host are of one model.
inline std::string find_gpu_model() {
    std::set<std::string> models;
    std::error_code no_driver;
    for (const auto& each : std::filesystem::directory_iterator("/proc/driver/nvidia/gpus", no_driver)) {
        std::string line;
        std::getline(std::ifstream(each.path() / "information"), line);
        models.insert(line.starts_with("Model:") ? short_gpu_model(line) : "");
    }
    return models.size() == 1 ? *models.begin() : "";
}

}  // namespace peerd
