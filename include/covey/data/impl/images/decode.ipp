// Both libraries report errors with longjmp, so the functions that call setjmp keep all their state in an object of the caller's.
#pragma once

#include <covey/core/config.hpp>
#include <covey/data/image.hpp>

#include <algorithm>
#include <array>
#include <csetjmp>
#include <string>

#include <jpeglib.h>
// This one needs the types of the other.
#include <jerror.h>
#include <png.h>

namespace covey::data::detail {

inline void allocate_pixels(image& picture, std::uint32_t width, std::uint32_t height, std::uint64_t max_pixels, std::size_t channels) {
    if (std::uint64_t{width} * height > max_pixels) {
        throw data_error("cannot decode an image of " + std::to_string(width) + " x " + std::to_string(height) +
                         " pixels; raise max_pixels");
    }
    picture = {width, height, std::vector<std::uint8_t>(channels * width * height)};
}

class jpeg_decoder {
public:
    jpeg_decoder() = default;
    jpeg_decoder(const jpeg_decoder&) = delete;
    jpeg_decoder& operator=(const jpeg_decoder&) = delete;
    ~jpeg_decoder() { jpeg_destroy_decompress(&m_state); }

    image decode(std::span<const std::uint8_t> file, std::uint64_t max_pixels) {
        if (!try_decode(file, max_pixels)) throw data_error(std::string("cannot decode the JPEG image: ") + m_message.data());
        if (m_state.out_color_space == JCS_CMYK) remove_black();
        return std::move(m_picture);
    }

private:
    bool try_decode(std::span<const std::uint8_t> file, std::uint64_t max_pixels) {
        m_state.err = jpeg_std_error(&m_errors);
        m_state.client_data = this;
        m_errors.error_exit = on_error;
        m_errors.emit_message = on_message;
        m_progress.progress_monitor = on_progress;
        if (setjmp(m_return) != 0) return false;
        jpeg_create_decompress(&m_state);
        m_state.progress = &m_progress;
        jpeg_mem_src(&m_state, file.data(), file.size());
        jpeg_read_header(&m_state, TRUE);
        const std::size_t channels = m_state.out_color_space == JCS_CMYK ? 4 : 3;
        if (channels == 3) m_state.out_color_space = JCS_RGB;
        allocate_pixels(m_picture, m_state.image_width, m_state.image_height, max_pixels, channels);
        jpeg_start_decompress(&m_state);
        while (m_state.output_scanline < m_state.output_height) {
            JSAMPROW line = &m_picture.pixels[channels * m_picture.width * m_state.output_scanline];
            jpeg_read_scanlines(&m_state, &line, 1);
        }
        return true;
    }

    /// JPEG files store the inks inverted.
    void remove_black() {
        std::vector<std::uint8_t>& bytes = m_picture.pixels;
        std::size_t used = 0;
        for (std::size_t at = 0; at < bytes.size(); at += 4) {
            const int white = bytes[at + 3];
            for (std::size_t i = 0; i < 3; ++i) bytes[used++] = static_cast<std::uint8_t>((bytes[at + i] * white + 127) / 255);
        }
        bytes.resize(used);
    }

    [[noreturn]] static void on_error(j_common_ptr state) {
        auto* const self = static_cast<jpeg_decoder*>(state->client_data);
        state->err->format_message(state, self->m_message.data());
        std::longjmp(self->m_return, 1);
    }

    /// After these warnings, the library would make up pixels.
    static void on_message(j_common_ptr state, int /*level*/) {
        const int code = state->err->msg_code;
        if (code == JWRN_JPEG_EOF || code == JWRN_HIT_MARKER || code == JWRN_HUFF_BAD_CODE || code == JWRN_MUST_RESYNC) on_error(state);
    }

    /// A small file with very many scans would take minutes.
    static void on_progress(j_common_ptr state) {
        constexpr int scans_max = 500;
        auto* const self = static_cast<jpeg_decoder*>(state->client_data);
        if (self->m_state.input_scan_number <= scans_max) return;
        std::string_view("it has more than 500 scans").copy(self->m_message.data(), self->m_message.size() - 1);
        std::longjmp(self->m_return, 1);
    }

    jpeg_decompress_struct m_state{};
    jpeg_error_mgr m_errors{};
    jpeg_progress_mgr m_progress{};
    std::jmp_buf m_return{};
    std::array<char, JMSG_LENGTH_MAX> m_message{};
    image m_picture;
};

class png_decoder {
public:
    png_decoder() = default;
    png_decoder(const png_decoder&) = delete;
    png_decoder& operator=(const png_decoder&) = delete;
    ~png_decoder() { png_destroy_read_struct(&m_state, &m_info, nullptr); }

    image decode(std::span<const std::uint8_t> file, std::uint64_t max_pixels) {
        m_rest = file;
        m_state = png_create_read_struct(PNG_LIBPNG_VER_STRING, this, on_error, [](png_structp, png_const_charp) {});
        m_info = png_create_info_struct(m_state);
        if (m_info == nullptr) throw std::bad_alloc();
        if (!try_decode(max_pixels)) throw data_error(std::string("cannot decode the PNG image: ") + m_message.data());
        return std::move(m_picture);
    }

private:
    bool try_decode(std::uint64_t max_pixels) {
        if (setjmp(png_jmpbuf(m_state)) != 0) return false;
        png_set_read_fn(m_state, this, on_read);
        png_read_info(m_state, m_info);
        allocate_pixels(m_picture, png_get_image_width(m_state, m_info), png_get_image_height(m_state, m_info), max_pixels, 3);
        png_set_expand(m_state);
        png_set_strip_16(m_state);
        png_set_strip_alpha(m_state);
        png_set_gray_to_rgb(m_state);
        const int passes = png_set_interlace_handling(m_state);
        png_read_update_info(m_state, m_info);
        const std::size_t line_bytes = std::size_t{3} * m_picture.width;
        if (png_get_rowbytes(m_state, m_info) != line_bytes) png_error(m_state, "its pixels cannot be converted to RGB");
        for (int pass = 0; pass < passes; ++pass) {
            for (std::size_t at = 0; at < m_picture.pixels.size(); at += line_bytes) png_read_row(m_state, &m_picture.pixels[at], nullptr);
        }
        return true;
    }

    [[noreturn]] static void on_error(png_structp state, png_const_charp message) {
        auto* const self = static_cast<png_decoder*>(png_get_error_ptr(state));
        std::string_view(message).copy(self->m_message.data(), self->m_message.size() - 1);
        png_longjmp(state, 1);
    }

    static void on_read(png_structp state, png_bytep to, std::size_t count) {
        std::span<const std::uint8_t>& rest = static_cast<png_decoder*>(png_get_io_ptr(state))->m_rest;
        if (count > rest.size()) png_error(state, "the file is truncated");
        std::copy_n(rest.begin(), count, to);
        rest = rest.subspan(count);
    }

    png_structp m_state = nullptr;
    png_infop m_info = nullptr;
    std::span<const std::uint8_t> m_rest;
    std::array<char, 200> m_message{};
    image m_picture;
};

}  // namespace covey::data::detail

namespace covey::data {

COVEY_INLINE image decode_image(std::span<const std::uint8_t> file, std::uint64_t max_pixels) {
    if (file.size() >= 2 && file[0] == 0xFF && file[1] == 0xD8) return detail::jpeg_decoder().decode(file, max_pixels);
    if (file.size() >= 8 && png_sig_cmp(file.data(), 0, 8) == 0) return detail::png_decoder().decode(file, max_pixels);
    throw data_error("cannot decode the image, because it is neither JPEG nor PNG");
}

}  // namespace covey::data
