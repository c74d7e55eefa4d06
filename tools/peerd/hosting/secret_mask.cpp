#include <peerd/hosting/secret_mask.hpp>

#include <algorithm>
#include <sstream>
#include <string_view>
#include <utility>

namespace peerd {

secret_mask::secret_mask(std::vector<std::string> secrets) : m_secrets(std::move(secrets)) {
    // A program may print the lines of a key apart, and a shell's trace quotes.
    for (const std::string& whole : std::vector(m_secrets)) {
        std::istringstream lines(whole);
        for (std::string line; std::getline(lines, line);) {
            std::string quoted;
            for (const char each : line) quoted += each == '\'' ? R"('\'')" : std::string(1, each);
            if (line != whole) m_secrets.push_back(line);
            if (quoted != line) m_secrets.push_back(quoted);
        }
    }
    for (std::string& each : m_secrets) each.erase(each.find_last_not_of("\r\n") + 1);
    std::erase_if(m_secrets, [](const std::string& each) { return each.size() < min_bytes; });
    std::ranges::sort(m_secrets, std::greater(), &std::string::size);
    for (const std::string& each : m_secrets) m_first_bytes += each[0];
}

std::string secret_mask::replace(const std::string& text, bool is_last) {
    const std::string all = std::exchange(m_held, {}) + text;
    std::string shown;
    std::size_t done = 0;
    for (std::size_t at = 0; (at = all.find_first_of(m_first_bytes, at)) != std::string::npos;) {
        const std::string_view rest = std::string_view(all).substr(at);
        const auto found = std::ranges::find_if(
            m_secrets, [&](const std::string& each) { return rest.starts_with(each) || (!is_last && each.starts_with(rest)); });
        if (found == m_secrets.end()) {
            ++at;
        } else if (found->size() > rest.size()) {
            m_held = rest;
            break;
        } else {
            shown.append(all, done, at - done).append("***");
            done = at += found->size();
        }
    }
    return shown.append(all, done, all.size() - done - m_held.size());
}

}  // namespace peerd
