#include <peerd/bundles/libraries.hpp>

#include <covey/process/detail/image_files.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <memory>
#include <optional>
#include <sstream>
#include <stdexcept>
#include <system_error>

#include <elf.h>
#include <fcntl.h>
#include <sys/mman.h>

namespace peerd {

namespace {

template <class T>
std::optional<T> elf_field(std::string_view bytes, std::uint64_t offset) {
    if (offset > bytes.size() || bytes.size() - offset < sizeof(T)) return std::nullopt;
    T value;
    std::memcpy(&value, bytes.data() + offset, sizeof value);
    return value;
}

std::string elf_text(std::string_view bytes, std::uint64_t offset) {
    if (offset >= bytes.size()) return {};
    const std::string_view rest = bytes.substr(offset, 4096);
    return std::string(rest.substr(0, rest.find('\0')));
}

bool leaves_origin(const std::string& run_path) {
    std::istringstream all(run_path);
    for (std::string each; std::getline(all, each, ':');) {
        if (!each.starts_with("$ORIGIN") && !each.starts_with("${ORIGIN}")) return true;
    }
    return false;
}

constexpr std::size_t max_elf_versions = 1024;

void read_defined_versions(std::string_view bytes, std::uint64_t at, std::uint64_t strings, elf_summary& summary) {
    while (summary.versions.size() < max_elf_versions) {
        const auto entry = elf_field<Elf64_Verdef>(bytes, at);
        const auto name = entry ? elf_field<Elf64_Verdaux>(bytes, at + entry->vd_aux) : std::nullopt;
        if (!name) return;
        summary.versions.push_back(elf_text(bytes, strings + name->vda_name));
        if (entry->vd_next == 0) return;
        at += entry->vd_next;
    }
}

void read_needed_versions(std::string_view bytes, std::uint64_t at, std::uint64_t strings, elf_summary& summary) {
    while (const auto file = elf_field<Elf64_Verneed>(bytes, at)) {
        std::uint64_t next = at + file->vn_aux;
        for (unsigned i = 0; i < file->vn_cnt; ++i) {
            const auto entry = elf_field<Elf64_Vernaux>(bytes, next);
            if (!entry || summary.needed_versions.size() == max_elf_versions) return;
            summary.needed_versions.emplace_back(elf_text(bytes, strings + file->vn_file), elf_text(bytes, strings + entry->vna_name));
            next += entry->vna_next;
        }
        if (file->vn_cnt == 0 || file->vn_next == 0) return;
        at += file->vn_next;
    }
}

/// Returns 0 if the file does not have that address.
std::uint64_t offset_in_elf(const std::vector<Elf64_Phdr>& segments, std::uint64_t address) {
    for (const Elf64_Phdr& each : segments) {
        const std::uint64_t inside = address - each.p_vaddr;
        if (each.p_type == PT_LOAD && inside < each.p_filesz) return each.p_offset + inside;
    }
    return 0;
}

void read_dynamic_section(std::string_view bytes, const std::vector<Elf64_Phdr>& segments, std::uint64_t start, elf_summary& summary) {
    constexpr std::size_t max_entries = 4096;
    std::vector<Elf64_Dyn> entries;
    std::uint64_t strings = 0;
    while (entries.size() < max_entries) {
        const auto entry = elf_field<Elf64_Dyn>(bytes, start + entries.size() * sizeof(Elf64_Dyn));
        if (!entry || entry->d_tag == DT_NULL) break;
        entries.push_back(*entry);
        if (entry->d_tag == DT_STRTAB) strings = offset_in_elf(segments, entry->d_un.d_ptr);
    }
    for (std::size_t i = 0; strings != 0 && i < entries.size(); ++i) {
        const auto text = [&] { return elf_text(bytes, strings + entries[i].d_un.d_val); };
        if (entries[i].d_tag == DT_NEEDED) summary.needed.push_back(text());
        if (entries[i].d_tag == DT_VERDEF) read_defined_versions(bytes, offset_in_elf(segments, entries[i].d_un.d_ptr), strings, summary);
        if (entries[i].d_tag == DT_VERNEED) read_needed_versions(bytes, offset_in_elf(segments, entries[i].d_un.d_ptr), strings, summary);
        if (entries[i].d_tag == DT_SONAME) summary.soname = text();
        if (entries[i].d_tag == DT_RPATH && leaves_origin(text())) summary.absolute_rpath_tag = start + i * sizeof(Elf64_Dyn);
    }
}

/// Adds the loader's lines "\tNAME => PATH (ADDRESS)".
void add_loader_list(const std::string& loader, const std::string& file, std::map<std::string, std::string>& found) {
    covey::util::tool list({loader, "--list", std::filesystem::canonical(file)}, {.variables = {"LD_PRELOAD"}});
    std::istringstream lines(list.finish("cannot find the libraries of " + file));
    for (std::string line; std::getline(lines, line);) {
        const std::size_t arrow = line.find(" => ");
        const std::size_t end = line.rfind(" (0x");
        if (arrow == std::string::npos || end == std::string::npos || end < arrow + 4) continue;
        const std::string name = line.substr(1, arrow - 1);
        if (name.find('/') == std::string::npos) found.emplace(name, line.substr(arrow + 4, end - arrow - 4));
    }
}

/// The loader lists a file once, even if it is needed under several names, as conda's OpenBLAS is.
void add_library_aliases(const std::string& file, std::map<std::string, std::string>& found) {
    namespace fs = std::filesystem;
    for (const std::string& name : read_elf(file).needed) {
        if (found.contains(name) || name.find('/') != std::string::npos) continue;
        for (const auto& [listed, path] : found) {
            std::error_code why;
            if (!fs::equivalent(fs::path(path).parent_path() / name, path, why)) continue;
            found.emplace(name, path);
            break;
        }
    }
}

/// A library that loads parts of itself from its own folder with dlopen.
struct library_family {
    std::string_view main;       // the start of its name
    std::string_view parts;      // the start of theirs, which have its version
    std::string_view runtime{};  // another library that it loads
};
constexpr library_family library_families[] = {{"libmkl_rt.so", "libmkl_", "libiomp5.so"},
                                               {"libmkl_core.so", "libmkl_"},
                                               {"libcudnn.so", "libcudnn_"},
                                               {"libnvrtc.so", "libnvrtc-builtins."}};

std::string version_of_library(const std::string& name) { return name.substr(std::min(name.find(".so"), name.size())); }

void add_library_parts(const std::string& file, std::map<std::string, std::string>& found) {
    namespace fs = std::filesystem;
    const std::string name = read_elf(file).soname;
    const auto* const family = std::ranges::find_if(library_families, [&name](const auto& each) { return name.starts_with(each.main); });
    if (family == std::end(library_families)) return;
    for (const fs::directory_entry& each : fs::directory_iterator(fs::canonical(file).parent_path())) {
        const std::string part = each.path().filename();
        const bool is_part = part.starts_with(family->parts) && version_of_library(part).starts_with(version_of_library(name));
        if ((is_part || part == family->runtime) && each.is_regular_file()) found.emplace(part, each.path());
    }
}

}  // namespace

elf_summary parse_elf(std::string_view bytes) {
    elf_summary summary;
    const auto header = elf_field<Elf64_Ehdr>(bytes, 0);
    if (!header || !bytes.starts_with(ELFMAG) || header->e_ident[EI_CLASS] != ELFCLASS64 || header->e_ident[EI_DATA] != ELFDATA2LSB)
        return summary;
    std::vector<Elf64_Phdr> segments;
    for (std::size_t i = 0; i < std::min<std::size_t>(header->e_phnum, 256); ++i) {
        if (const auto each = elf_field<Elf64_Phdr>(bytes, header->e_phoff + i * sizeof(Elf64_Phdr))) segments.push_back(*each);
    }
    const auto find = [&](Elf64_Word type) {
        return std::find_if(segments.begin(), segments.end(), [type](const Elf64_Phdr& each) { return each.p_type == type; });
    };
    if (const auto at = find(PT_INTERP); at != segments.end()) summary.interpreter = elf_text(bytes, at->p_offset);
    if (const auto at = find(PT_DYNAMIC); at != segments.end()) read_dynamic_section(bytes, segments, at->p_offset, summary);
    return summary;
}

elf_summary read_elf(const std::string& path) {
    const std::size_t size = std::filesystem::file_size(path);
    if (size == 0) return {};
    const covey::util::descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    void* const start = file ? mmap(nullptr, size, PROT_READ, MAP_PRIVATE, file.get(), 0) : MAP_FAILED;
    if (start == MAP_FAILED) throw std::system_error(errno, std::generic_category(), path);
    const auto unmap = [size](void* at) { munmap(at, size); };
    const std::unique_ptr<void, decltype(unmap)> mapping(start, unmap);
    return parse_elf({static_cast<const char*>(start), size});
}

library_source source_of_library(std::string_view name) {
    const auto begins_with_any = [name](std::initializer_list<std::string_view> prefixes) {
        return std::any_of(prefixes.begin(), prefixes.end(), [name](std::string_view each) { return name.starts_with(each); });
    };
    const bool is_libc = begins_with_any({"ld-linux", "ld-musl", "ld64.so", "libc.so", "libc.musl", "libm.so", "libmvec.so", "libdl.so",
                                          "librt.so", "libpthread.so", "libresolv.so", "libutil.so", "libanl.so", "libnsl.so.1", "libnss_",
                                          "libBrokenLocale.so", "libthread_db.so"});
    if (is_libc || begins_with_any({"libcuda.so", "libcudadebugger.so", "libnvidia-", "libnvcuvid.so", "libnvoptix.so"}))
        return library_source::host;
    if (begins_with_any({"libibverbs.so", "librdmacm.so", "libmlx4.so", "libmlx5.so", "libefa.so", "libfabric.so", "libdrm"}))
        return library_source::host_if_present;
    return library_source::bundle;
}

std::map<std::string, std::string> find_libraries(const std::string& program, const std::vector<std::string>& plugins) {
    std::map<std::string, std::string> found;
    const bool is_script = program.empty() || covey::detail::images::read_text(program, 2) == "#!";
    const std::string loader = read_elf(is_script ? "/bin/sh" : program).interpreter;
    if (loader.empty() && !plugins.empty()) throw std::runtime_error("--library needs a dynamically linked program");
    if (loader.empty()) return found;
    if (!is_script) add_loader_list(loader, program, found);
    for (const std::string& plugin : plugins) {
        add_loader_list(loader, plugin, found);
        found.emplace(std::filesystem::path(plugin).filename(), plugin);
        if (const std::string soname = read_elf(plugin).soname; !soname.empty()) found.emplace(soname, plugin);
    }
    const std::map<std::string, std::string> listed = found;
    if (!is_script) add_library_aliases(program, found);
    for (const auto& [name, path] : listed) add_library_aliases(path, found);
    for (const auto& [name, path] : listed) add_library_parts(path, found);
    return found;
}

}  // namespace peerd
