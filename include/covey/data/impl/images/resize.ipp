#pragma once

#include <covey/core/config.hpp>
#include <covey/data/image.hpp>

#include <algorithm>
#include <array>
#include <memory>
#include <string>

#include <zimg.h>

namespace covey::data {

namespace detail {

inline std::string size_text(std::uint64_t width, std::uint64_t height) { return std::to_string(width) + " x " + std::to_string(height); }

inline std::size_t checked_bytes(std::uint64_t width, std::uint64_t height) {
    constexpr std::uint64_t side_max = 1 << 20;
    if (width == 0 || height == 0 || width > side_max || height > side_max || 3 * width * height > INT32_MAX) {
        throw data_error("an image cannot have " + size_text(width, height) + " pixels; it needs at least one, and less than 2 GiB");
    }
    return 3 * width * height;
}

inline void check_image(const image& picture) {
    if (picture.pixels.size() == checked_bytes(picture.width, picture.height)) return;
    throw data_error("an image of " + size_text(picture.width, picture.height) + " pixels needs three bytes for each");
}

/// zimg needs aligned memory, and takes each colour by itself.
struct alignas(64) aligned_bytes {
    std::array<std::uint8_t, 64> bytes;
};

struct colour_plane {
    explicit colour_plane(const image& of) : stride((std::size_t{of.width} + 63) / 64 * 64), memory(stride / 64 * of.height) {
        zimg_image_format_default(&format, ZIMG_API_VERSION);
        format.width = of.width;
        format.height = of.height;
        format.pixel_type = ZIMG_PIXEL_BYTE;
        format.pixel_range = ZIMG_RANGE_FULL;
    }

    std::uint8_t* line(std::size_t y) { return reinterpret_cast<std::uint8_t*>(memory.data()) + y * stride; }

    template <class Buffer>
    Buffer as() {
        Buffer buffer{};
        buffer.version = ZIMG_API_VERSION;
        buffer.plane[0] = {line(0), static_cast<std::ptrdiff_t>(stride), ZIMG_BUFFER_MAX};
        return buffer;
    }

    std::size_t stride;
    std::vector<aligned_bytes> memory;
    zimg_image_format format{};
};

inline void check_resizing(bool has_worked) {
    if (has_worked) return;
    std::array<char, 200> message{};
    if (zimg_get_last_error(message.data(), message.size()) == ZIMG_ERROR_OUT_OF_MEMORY) throw std::bad_alloc();
    throw data_error(std::string("cannot resize the image: ") + message.data());
}

}  // namespace detail

COVEY_INLINE image resize(const image& picture, std::uint32_t width, std::uint32_t height, resize_filter filter) {
    detail::check_image(picture);
    if (width == picture.width && height == picture.height) return picture;
    image result{width, height, std::vector<std::uint8_t>(detail::checked_bytes(width, height))};
    detail::colour_plane from(picture);
    detail::colour_plane to(result);
    zimg_graph_builder_params how;
    zimg_graph_builder_params_default(&how, ZIMG_API_VERSION);
    how.resample_filter = filter == resize_filter::bicubic ? ZIMG_RESIZE_BICUBIC : ZIMG_RESIZE_BILINEAR;
    how.filter_param_a = 0;
    how.filter_param_b = 0.5;
    const std::unique_ptr<zimg_filter_graph, void (*)(zimg_filter_graph*)> graph(zimg_filter_graph_build(&from.format, &to.format, &how),
                                                                                 zimg_filter_graph_free);
    std::size_t scratch_bytes = 0;
    detail::check_resizing(graph != nullptr && zimg_filter_graph_get_tmp_size(graph.get(), &scratch_bytes) == ZIMG_ERROR_SUCCESS);
    std::vector<detail::aligned_bytes> scratch(scratch_bytes / 64 + 1);
    const auto input = from.as<zimg_image_buffer_const>();
    const auto output = to.as<zimg_image_buffer>();
    for (std::size_t colour = 0; colour < 3; ++colour) {
        for (std::size_t y = 0; y < picture.height; ++y) {
            std::uint8_t* const line = from.line(y);
            const std::uint8_t* const pixels = &picture.pixels[3 * y * picture.width + colour];
            for (std::size_t x = 0; x < picture.width; ++x) line[x] = pixels[3 * x];
        }
        detail::check_resizing(zimg_filter_graph_process(graph.get(), &input, &output, scratch.data(), nullptr, nullptr, nullptr,
                                                         nullptr) == ZIMG_ERROR_SUCCESS);
        for (std::size_t y = 0; y < height; ++y) {
            const std::uint8_t* const line = to.line(y);
            std::uint8_t* const pixels = &result.pixels[3 * y * width + colour];
            for (std::size_t x = 0; x < width; ++x) pixels[3 * x] = line[x];
        }
    }
    return result;
}

COVEY_INLINE image resize_shorter_side(const image& picture, std::uint32_t length, resize_filter filter) {
    detail::check_image(picture);
    const std::uint32_t shorter = std::min(picture.width, picture.height);
    const std::uint64_t width = std::uint64_t{picture.width} * length / shorter;
    const std::uint64_t height = std::uint64_t{picture.height} * length / shorter;
    detail::checked_bytes(width, height);
    return resize(picture, static_cast<std::uint32_t>(width), static_cast<std::uint32_t>(height), filter);
}

COVEY_INLINE image center_crop(const image& picture, std::uint32_t width, std::uint32_t height) {
    detail::check_image(picture);
    if (width > picture.width || height > picture.height) {
        throw data_error("cannot crop " + detail::size_text(width, height) + " pixels from " +
                         detail::size_text(picture.width, picture.height) + "; resize the image first");
    }
    const auto margin = [](std::size_t spare) { return spare / 2 + (spare % 4 == 3 ? 1 : 0); };  // halves are rounded to even
    const std::size_t left = margin(picture.width - width);
    const std::size_t top = margin(picture.height - height);
    image result{width, height, std::vector<std::uint8_t>(detail::checked_bytes(width, height))};
    for (std::size_t y = 0; y < height; ++y) {
        std::copy_n(&picture.pixels[3 * ((top + y) * picture.width + left)], std::size_t{3} * width, &result.pixels[3 * y * width]);
    }
    return result;
}

}  // namespace covey::data
