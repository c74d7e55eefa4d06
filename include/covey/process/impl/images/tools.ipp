// Runs the programs that do the work.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>
#include <covey/util/text.hpp>
#include <covey/util/tool.hpp>

namespace covey::detail::images {

namespace {

std::string printable_lines(std::string_view text, const char* indent) {
    std::string all;
    for (std::string& line : split(text, "\r\n")) {
        for (char& each : line) each = each == '\t' ? ' ' : each;
        all.append(indent).append(util::printable(line)).append("\n");
    }
    return all;
}

void write_progress(int fd, const std::string& text) {
    if (fd >= 0) static_cast<void>(util::write_all(fd, std::as_bytes(std::span(text))));
}

}  // namespace

std::string require_tool(const std::string& name, const std::string& failure) {
    if (name.starts_with('/') && type_of_target(name) == S_IFREG) return name;
    if (const std::string found = util::find_in_path(name); !found.empty()) return absolute_path(found);
    const std::string package = name == "micromamba" ? "conda-forge: " + name : "Debian: " + (name == "bwrap" ? "bubblewrap" : name);
    throw image_error(failure + ": " + name + " is not in PATH; install it (" + package + ")");
}

build_context::build_context(prepare_options options, bool needs_entry_point)
    : m_options(std::move(options)),
      m_deadline(std::chrono::steady_clock::now() + std::clamp<std::chrono::milliseconds>(m_options.timeout, {}, std::chrono::years(100))),
      m_needs_entry_point(needs_entry_point) {
    std::string& folder = m_options.cache_directory;
    if (folder.empty() && user_cache_directory().empty()) throw image_error("images need a cache: set HOME or XDG_CACHE_HOME");
    folder = absolute_path(folder.empty() ? user_cache_directory() + "/images" : folder);
    if (!make_private_directory(folder))
        throw image_error("cannot keep images in " + folder + ": it must be a folder of this user that others cannot enter (chmod 700)");
}

void build_context::check(const std::string& operation) const {
    if (m_options.stop.stop_requested()) throw stopped{};
    if (std::chrono::steady_clock::now() > m_deadline)
        throw image_error(operation + ": the image was not ready within " + std::to_string(m_options.timeout.count()) + " ms");
}

void build_context::report(const std::string& line) const {
    if (m_options.progress_fd >= 0) write_progress(m_options.progress_fd, printable_lines(line, "image: "));
}

std::string build_context::run(const words& argv, const std::string& failure, tool_output output, const std::string& directory,
                               const words& variables) const {
    constexpr std::size_t max_log_bytes = 8192;
    words command = argv;
    command[0] = require_tool(argv[0], failure);
    command.insert(command.begin(), {"/bin/sh", "-c", R"(umask 022; exec "$@")", "sh"});  // any user may run what it makes
    check(failure);
    const bool is_shown = output == tool_output::shown && m_options.progress_fd >= 0;
    util::tool_options how{variables, directory, duration::max(), std::size_t{8} << 20, output == tool_output::shown};
    how.variables.insert(how.variables.end(), {"TAR_OPTIONS", "LD_PRELOAD"});
    util::tool tool(command, how);
    std::string log;
    for (bool is_running = true; is_running;) {
        check(failure);
        is_running = tool.step();
        if (tool.is_truncated()) throw image_error(failure + ": " + argv[0] + " has printed more than 8 MiB");
        std::string& unshown = tool.errors();
        const std::size_t whole = is_running && unshown.size() < max_log_bytes ? unshown.find_last_of("\r\n") + 1 : unshown.size();
        const std::string lines = printable_lines(std::string_view(unshown).substr(0, whole), "  ");
        unshown.erase(0, whole);
        if (is_shown) write_progress(m_options.progress_fd, lines);
        log += lines;
        if (log.size() > max_log_bytes) log.erase(0, log.size() - max_log_bytes);
    }
    if (tool.failure().empty()) return std::move(tool.output());
    if (log.empty()) throw image_error(failure + ": " + tool.failure());
    log.pop_back();
    if (is_shown) log.erase(0, log.rfind('\n') + 1);
    throw image_error(failure + ": " + tool.failure() + (is_shown ? "; its log is above, and ends with\n" : "; its log:\n") + log);
}

}  // namespace covey::detail::images
