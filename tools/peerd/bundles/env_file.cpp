#include <peerd/bundles/env_file.hpp>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <stdexcept>
#include <utility>

namespace peerd {

namespace {

class env_file_parser {
public:
    env_file_parser(std::string_view text, std::map<std::string, std::string>& variables) : m_rest(text), m_variables(variables) {}

    void parse() {
        take("\xEF\xBB\xBF");
        while (!m_rest.empty()) {
            const std::string_view before = m_rest;
            if (!take_line_end()) take_assignment();
            m_line += std::ranges::count(before.substr(0, before.size() - m_rest.size()), '\n');
        }
    }

private:
    static constexpr std::size_t max_total_bytes = 1 << 20;
    static constexpr std::string_view blanks = " \t";
    static constexpr std::string_view name_letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-";

    [[noreturn]] void fail(const std::string& why) const { throw std::runtime_error("line " + std::to_string(m_line) + " " + why); }

    bool take(std::string_view word) {
        const bool is_there = m_rest.starts_with(word);
        if (is_there) m_rest.remove_prefix(word.size());
        return is_there;
    }

    std::string take_first(std::size_t count) {
        std::string taken(m_rest.substr(0, count));
        m_rest.remove_prefix(taken.size());
        return taken;
    }

    std::string take_all(std::string_view letters) { return take_first(m_rest.find_first_not_of(letters)); }

    bool take_line_end() {
        take_all(blanks);
        if (take("#")) take_first(m_rest.find('\n'));
        return m_rest.empty() || take("\n");
    }

    std::optional<std::string> value_of(const std::string& name) const {
        if (const auto found = m_variables.find(name); found != m_variables.end()) return found->second;
        const char* const own = std::getenv(name.c_str());
        return own != nullptr ? std::optional<std::string>(own) : std::nullopt;
    }

    void take_assignment() {
        if (take("export ") || take("export\t")) take_all(blanks);
        const std::string name = take_all(name_letters);
        if (take_line_end()) {
            if (const std::optional<std::string> own = value_of(name)) m_variables[name] = *own;
            return;
        }
        if (name.empty() || !take("=")) fail("is not NAME=value");
        const bool is_comment = !take_all(blanks).empty() && m_rest.starts_with('#');
        std::string value = is_comment ? "" : take("'") ? take_quoted("'") : take("\"") ? take_quoted("\"") : take_plain();
        if (!take_line_end()) fail("has text after the closing quote; quote the whole value");
        m_variables[name] = std::move(value);
    }

    std::string take_plain() {
        for (std::string value;;) {
            const std::string gap = take_all(blanks);
            if (m_rest.empty() || m_rest[0] == '\n' || (!gap.empty() && m_rest[0] == '#')) return value;
            value.append(gap).append(take_piece());
        }
    }

    std::string take_quoted(std::string_view quote) {
        constexpr std::string_view escapes = "nrt\"\\$", meanings = "\n\r\t\"\\$";
        const bool is_literal = quote == "'";
        std::string value;
        while (!take(quote)) {
            if (m_rest.empty()) fail("has a quote that is never closed");
            if (!is_literal && m_rest.size() > 1 && m_rest[0] == '\\' && escapes.find(m_rest[1]) != std::string_view::npos) {
                value += meanings[escapes.find(take_first(2)[1])];
            } else {
                value += is_literal ? take_first(1) : take_piece();
            }
        }
        return value;
    }

    /// Takes one character or one reference, and returns its value.
    std::string take_piece() {
        constexpr std::string_view word_letters = name_letters.substr(0, name_letters.find('.'));
        if (take("\\$")) return "$";
        if (take("${")) return take_reference();
        if (take("$(")) fail("has a $(command), which is not run; single quotes keep it as text");
        if (!take("$")) return take_first(1);
        const std::string name = take_all(word_letters);
        if (name.empty() || (name[0] >= '0' && name[0] <= '9')) return "$" + name;
        const std::optional<std::string> value = value_of(name);
        // The name may be a part of a password.
        if (!value) fail("uses a $NAME that is not set; single quotes keep it as text");
        return counted(*value);
    }

    std::string take_reference() {
        const std::string name = take_all(name_letters);
        std::optional<std::string> value = value_of(name);
        if (take(":-")) {
            const std::string fallback = take_first(m_rest.find_first_of("{}\n"));
            if (!value || value->empty()) value = expanded(fallback);
        }
        if (name.empty() || !take("}")) fail("has a ${ that is neither ${NAME} nor ${NAME:-default}; single quotes keep it as text");
        if (!value) fail("uses ${" + name + "}, which is not set; single quotes keep it as text");
        return counted(*value);
    }

    std::string expanded(std::string_view text) {
        const std::string_view after = std::exchange(m_rest, text);
        std::string value;
        while (!m_rest.empty()) value += take_piece();
        m_rest = after;
        return value;
    }

    std::string counted(std::string value) {
        m_expanded_bytes += value.size();
        if (m_expanded_bytes > max_total_bytes) fail("makes the values larger than 1 MiB");
        return value;
    }

    std::string_view m_rest;
    std::map<std::string, std::string>& m_variables;
    std::ptrdiff_t m_line = 1;
    std::size_t m_expanded_bytes = 0;
};

}  // namespace

void parse_env_file(std::string_view text, std::map<std::string, std::string>& variables) {
    if (text.find('\0') != std::string_view::npos) throw std::runtime_error("it has NUL bytes, as UTF-16 does; save it as UTF-8");
    std::string lines;
    for (std::size_t at = 0; at < text.size(); ++at) {
        if (text.substr(at, 2) != "\r\n") lines += text[at] == '\r' ? '\n' : text[at];
    }
    env_file_parser(lines, variables).parse();
}

}  // namespace peerd
