// Waits until a request's body has named its model. The bytes stay in the client's input, from where they are forwarded as usual.
#pragma once

#include <peerd/relay/channel.hpp>
#include <peerd/relay/message_reader.hpp>

#include <cstdint>
#include <string>
#include <string_view>

namespace peerd::relaying {

/// Finds the model that a request to an OpenAI-style API names, without I/O.
/// Reads a JSON object or a multipart form in constant space. The body may be anything: the replica judges it.
class model_finder {
public:
    static constexpr std::size_t max_name_bytes = 1024;

    /// Takes the next bytes of the body, without its chunk framing.
    void read(std::string_view bytes);
    /// Returns true if further bytes cannot change the result.
    bool is_done() const noexcept { return m_state == state::done; }
    /// Is empty until it has been found.
    const std::string& model() const noexcept { return m_model; }

private:
    enum class state : std::uint8_t { start, json, string, escape, form, done };

    void read_json(char next);
    void end_string();
    void read_form(std::string_view bytes);

    std::string m_text;  // the beginning of the current or last string, or the end of the form so far
    std::string m_model;
    std::size_t m_depth = 0;
    state m_state = state::start;
    bool m_is_at_model = false;
};

class body_preview {
public:
    /// For one request, and for all of a daemon that exceed a channel's window. @{
    static constexpr std::size_t max_bytes = std::size_t{64} << 20;
    static constexpr std::size_t max_total_bytes = std::size_t{512} << 20;
    /// @}

    enum class state : std::uint8_t { reading, done, too_large, overloaded };

    /// The body begins at `offset` in the client's input. It reads at least `min_bytes` of it, if there are so many.
    body_preview(channel& client, std::string_view head, std::size_t offset, std::size_t min_bytes);
    ~body_preview();
    body_preview(const body_preview&) = delete;
    body_preview& operator=(const body_preview&) = delete;

    /// Returns true if it has seen further bytes, or has stopped reading.
    bool advance();
    /// Gives up waiting. The bytes count towards the total until this is destroyed.
    void stop(state why = state::done) noexcept;
    state status() const noexcept { return m_state; }
    const std::string& model() const noexcept { return m_finder.model(); }

private:
    channel& m_client;
    std::unique_ptr<message_reader> m_reader;
    model_finder m_finder;
    std::size_t m_offset;  // of the next byte
    std::size_t m_min_offset;
    std::size_t m_accounted = 0;
    state m_state = state::reading;
};

}  // namespace peerd::relaying
