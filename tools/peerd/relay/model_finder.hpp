// Finds the model that a request to an OpenAI-style API names, without I/O.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace peerd::relaying {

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

}  // namespace peerd::relaying
