// Reads Fashion-MNIST (Xiao, Rasul and Vollgraf, 2017) as Debian's package dataset-fashion-mnist installs it. Link zlib.
#pragma once

#include <zlib.h>

#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

namespace fashion_mnist {

inline constexpr std::size_t pixels_per_image = 784;
inline constexpr std::size_t classes = 10;

struct images {
    std::vector<std::uint8_t> pixels;  // pixels_per_image for each label
    std::vector<std::uint8_t> labels;
};

// Returns `count` bytes that follow the header of a gzipped IDX file.
inline std::vector<std::uint8_t> read_idx(const std::string& name, long header_bytes, std::size_t count) {
    const char* folder = std::getenv("FASHION_MNIST");  // NOLINT(concurrency-mt-unsafe): nothing changes the environment
    const std::string path = std::string(folder != nullptr ? folder : "/usr/share/datasets/fashion-mnist") + "/" + name;
    const std::unique_ptr<gzFile_s, int (*)(gzFile)> file(gzopen(path.c_str(), "rb"), gzclose);
    if (!file) throw std::runtime_error("cannot open " + path + "; install dataset-fashion-mnist or set FASHION_MNIST to its folder");
    std::vector<std::uint8_t> bytes(count);
    if (gzseek(file.get(), header_bytes, SEEK_SET) != header_bytes || gzfread(bytes.data(), 1, count, file.get()) != count)
        throw std::runtime_error(path + " is damaged or too short");
    return bytes;
}

inline images read(const std::string& prefix, std::size_t count) {
    return {read_idx(prefix + "-images-idx3-ubyte.gz", 16, count * pixels_per_image), read_idx(prefix + "-labels-idx1-ubyte.gz", 8, count)};
}

// The first `count` images of each set.
inline images training_set(std::size_t count = 60'000) { return read("train", count); }
inline images test_set(std::size_t count = 10'000) { return read("t10k", count); }

}  // namespace fashion_mnist
