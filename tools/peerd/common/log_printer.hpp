// Prints what the peers of a job have written.
#pragma once

#include <peerd/launch/output.hpp>

#include <cstdint>
#include <cstdio>
#include <map>
#include <string>
#include <utility>

#include <unistd.h>

namespace peerd {

/// Prints whole lines as `peerd run` does, or an object for each line.
class log_printer {
public:
    explicit log_printer(bool json) : m_json(json) {}

    /// Gives the lines of number 0 a prefix too, as tasks need.
    void number_all() noexcept { m_numbers_all = true; }
    void print(std::uint32_t peer, bool is_error, const std::string& text);
    /// Prints the start of a line that `print` will get as a whole, if it is a progress bar. `is_alone`: the job has one process, so any
    /// line counts that was already unfinished at the last call.
    void preview(std::uint32_t peer, bool is_error, const std::string& start, bool is_alone);
    /// Prints one line, which has no newline, with the time at which it was written.
    void print_timed(std::uint32_t peer, bool is_error, const std::string& line, const std::string& time);
    /// Writes to standard output without changing anything.
    void print_bytes(std::string_view bytes);
    /// Prints last lines that have no end.
    void finish();
    bool has_lost_reader() const noexcept { return m_out.has_lost_reader(); }
    /// Returns true if standard output has not taken everything.
    bool has_failed() const noexcept { return m_out.has_failed() || (m_json && std::ferror(stdout) != 0); }

private:
    using source = std::pair<std::uint32_t, bool>;
    static void print_object(const source& from, const std::string& line);
    line_prefixer& lines_of(const source& from);
    void print_rest(const source& from, std::string_view text);

    const bool m_json;
    bool m_numbers_all = false;
    sink m_out{STDOUT_FILENO};
    sink m_err{STDERR_FILENO};
    std::map<source, line_prefixer> m_lines;
    std::map<source, std::string> m_parts;     // lines whose end has not come
    std::map<source, std::string> m_previews;  // what has been printed of them
};

}  // namespace peerd
