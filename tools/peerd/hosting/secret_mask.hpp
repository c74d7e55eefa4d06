// Replaces the values of secrets in a program's output. No I/O.
#pragma once

#include <string>
#include <vector>

namespace peerd {

/// For one stream.
class secret_mask {
public:
    /// Shorter values would match too much of the other output.
    static constexpr std::size_t min_bytes = 6;

    explicit secret_mask(std::vector<std::string> secrets);

    /// Returns the text with *** for each secret. It holds back an end that may be the beginning of one.
    std::string pass(const std::string& text) { return replace(text, false); }
    /// Returns what it has held back.
    std::string finish() { return replace({}, true); }

private:
    std::string replace(const std::string& text, bool is_last);

    std::vector<std::string> m_secrets;  // the longest first
    std::string m_first_bytes;
    std::string m_held;
};

}  // namespace peerd
