// Decoding and resizing photos. Link covey::data_images, which needs libjpeg, libpng and zimg.
#pragma once

#include <covey/data/error.hpp>

#include <cstdint>
#include <span>
#include <vector>

namespace covey::data {

/// A picture with 8 bits for each of red, green and blue. It can be a row, or a field of one.
struct image {
    std::uint32_t width = 0;           ///< in pixels
    std::uint32_t height = 0;          ///< in pixels
    std::vector<std::uint8_t> pixels;  ///< line by line from the top, three bytes each
};

/// How `resize` weighs pixels. Both smooth a picture that shrinks, as Pillow's filters of these names do.
enum class resize_filter : std::uint8_t {
    bilinear,  ///< a triangle
    bicubic,   ///< a Catmull-Rom spline
};

/// Decodes a JPEG or PNG file. Transparency, colour profiles and the EXIF orientation are ignored. Throws data_error for another format,
/// for a file that is truncated or damaged, and for more than `max_pixels`. Thread-safe, as are the functions below.
image decode_image(std::span<const std::uint8_t> file, std::uint64_t max_pixels = 1 << 27);

/// Scales a picture to this size. Throws data_error if either is empty, or has 2 GiB or more. The pixels differ from Pillow's by rounding
/// and at the edges.
image resize(const image& picture, std::uint32_t width, std::uint32_t height, resize_filter filter = resize_filter::bicubic);

/// Scales a picture so that its shorter side has this length. The longer one is rounded down.
image resize_shorter_side(const image& picture, std::uint32_t length, resize_filter filter = resize_filter::bicubic);

/// Returns the middle of a picture, as torchvision's `CenterCrop` does. Throws data_error if the picture is smaller.
image center_crop(const image& picture, std::uint32_t width, std::uint32_t height);

}  // namespace covey::data
