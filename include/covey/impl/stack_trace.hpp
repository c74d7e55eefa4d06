// Turns code addresses into function names and source lines, with addr2line from binutils or LLVM. A separate process needs no link
// dependency, and does not depend on the memory of a process that has crashed.
#pragma once

#include <covey/core/detail/child_process.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/impl/symbol_table.hpp>
#include <covey/util/tool.hpp>

#include <array>
#include <cerrno>
#include <chrono>
#include <cinttypes>
#include <csignal>
#include <cstdio>
#include <map>
#include <span>
#include <sstream>
#include <string>
#include <system_error>
#include <vector>

#include <fcntl.h>
#include <link.h>
#include <poll.h>

namespace covey::detail {

struct stack_frame {
    std::uintptr_t address = 0;  ///< relative to its module, if it has one
    bool has_module = false;
    std::string module_path{};         ///< empty: the program
    std::vector<std::string> lines{};  ///< one for each inlined function, innermost first
};

inline std::string hex_address(std::uint64_t address) {
    std::array<char, 24> text{};
    std::snprintf(text.data(), text.size(), "0x%" PRIx64, address);
    return text.data();
}

inline stack_frame locate_frame(std::uintptr_t address) {
    const auto visit = [](dl_phdr_info* object, std::size_t, void* data) {
        auto& found = *static_cast<stack_frame*>(data);
        for (const auto& segment : std::span(object->dlpi_phdr, object->dlpi_phnum)) {
            if (segment.p_type != PT_LOAD || found.address - object->dlpi_addr - segment.p_vaddr >= segment.p_memsz) continue;
            found = {found.address - object->dlpi_addr, true, object->dlpi_name};
            return 1;
        }
        return 0;
    };
    stack_frame frame{address};
    ::dl_iterate_phdr(visit, &frame);
    return frame;
}

inline std::string module_offset(const stack_frame& frame) {
    if (!frame.has_module) return hex_address(frame.address);
    return concat({frame.module_path.empty() ? std::string(program_invocation_name) : frame.module_path, "+", hex_address(frame.address)});
}

/// Prefers LLVM's addr2line, because GNU's can take many seconds for a large program that Clang built.
inline std::string run_addr2line(const std::string& path, const std::vector<stack_frame*>& frames,
                                 std::chrono::steady_clock::time_point deadline) {
    std::vector<std::string> command{"", "-afiC", "-e", path};
    for (const stack_frame* each : frames) command.push_back(hex_address(each->address));
    for (const char* const program : {"llvm-addr2line", "llvm-addr2line-19", "llvm-addr2line-18", "addr2line"}) {
        command.front() = program;
        try {
            // It must not use the network.
            util::tool symbolizer(command, {{"DEBUGINFOD_URLS", "LD_PRELOAD"}, ".", deadline - std::chrono::steady_clock::now()});
            while (symbolizer.step()) continue;
            if (!symbolizer.output().empty()) return symbolizer.output();
        } catch (const std::system_error&) {
            // It is not installed.
        }
    }
    return {};
}

inline void add_line(stack_frame& frame, std::string_view function, std::string_view position) {
    constexpr std::size_t max_size = 160;
    frame.lines.push_back(concat({function.substr(0, max_size), function.size() > max_size ? "... at " : " at ", position}));
}

/// Fills in the lines of frames of one module. Returns false if no addr2line answered.
inline bool symbolize(const std::vector<stack_frame*>& frames, std::chrono::steady_clock::time_point deadline) {
    const std::string& library = frames.front()->module_path;
    const std::string path = library.empty() ? concat({"/proc/", ::getpid(), "/exe"}) : library;
    const std::string output = run_addr2line(path, frames, deadline);

    // Each address is followed by pairs of lines: a function and its source position.
    std::istringstream lines(output);
    std::size_t seen = 0;
    for (std::string name, position; std::getline(lines, name);) {
        if (name.starts_with("0x")) {
            ++seen;
        } else if (std::getline(lines, position) && seen - 1 < frames.size() && name != "??") {
            stack_frame& frame = *frames[seen - 1];
            const bool has_line = !position.ends_with(":?") && !position.ends_with(":0");
            add_line(frame, name, has_line ? position.substr(0, position.find(" (discr")) : module_offset(frame));
        }
    }
    symbol_table symbols(path);
    for (stack_frame* const each : frames) {
        if (!each->lines.empty()) continue;
        if (const std::string name = symbols.function_at(each->address); !name.empty()) add_line(*each, name, module_offset(*each));
    }
    return seen != 0;
}

/// Formats a stack, innermost frame first. All addresses but the first are return addresses.
inline std::string format_stack(std::span<void* const> addresses, std::chrono::seconds timeout) {
    std::vector<stack_frame> frames;
    for (void* const each : addresses) frames.push_back(locate_frame(reinterpret_cast<std::uintptr_t>(each) - (frames.empty() ? 0 : 1)));
    std::map<std::string, std::vector<stack_frame*>> by_module;  // the program comes first
    for (stack_frame& each : frames) {
        if (each.has_module) by_module[each.module_path].push_back(&each);
    }
    const auto deadline = std::chrono::steady_clock::now() + timeout;
    bool has_symbols = false;
    for (const auto& [path, some] : by_module) has_symbols = symbolize(some, deadline) || has_symbols;

    std::string text;
    for (std::size_t i = 0; i < frames.size(); ++i) {
        if (frames[i].lines.empty()) frames[i].lines.push_back(module_offset(frames[i]));
        for (const std::string& line : frames[i].lines) {
            text += concat({"  #", i, " ", line, "\n"});
            if (i != 0 && line.starts_with("covey::resume_work")) return text;  // the rest is the scheduler's loop
        }
    }
    return has_symbols ? text : text + "  (source lines need addr2line, from the package binutils)\n";
}

}  // namespace covey::detail
