#include <peerd/bundles/libraries.hpp>

#include <covey/process/detail/image_files.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <limits>
#include <memory>
#include <sstream>
#include <stdexcept>
#include <system_error>

#include <fcntl.h>
#include <gelf.h>

namespace peerd {

namespace {

bool leaves_origin(const std::string& run_path) {
    std::istringstream all(run_path);
    for (std::string each; std::getline(all, each, ':');) {
        if (!each.starts_with("$ORIGIN") && !each.starts_with("${ORIGIN}")) return true;
    }
    return false;
}

/// Reads an ELF file by its segments, as the loader does, because a program may have no section headers.
class elf_reader {
public:
    /// Takes over `file`, which may be null.
    explicit elf_reader(Elf* file) noexcept : m_file(file, elf_end) {}

    elf_summary read() && {
        GElf_Ehdr header;
        if (gelf_getehdr(m_file.get(), &header) == nullptr || header.e_ident[EI_CLASS] != ELFCLASS64 ||
            header.e_ident[EI_DATA] != ELFDATA2LSB)
            return {};
        for (GElf_Phdr each; m_segments.size() < max_entries && gelf_getphdr(m_file.get(), static_cast<int>(m_segments.size()), &each);)
            m_segments.push_back(each);
        if (const auto at = std::ranges::find(m_segments, Elf64_Word{PT_INTERP}, &GElf_Phdr::p_type); at != m_segments.end())
            m_summary.interpreter = text(contents(*at, 0, ELF_T_BYTE), 0);
        if (const auto at = std::ranges::find(m_segments, Elf64_Word{PT_DYNAMIC}, &GElf_Phdr::p_type); at != m_segments.end())
            read_dynamic(*at);
        return std::move(m_summary);
    }

private:
    static constexpr std::size_t max_entries = 4096;  // of each list, and bytes of each text

    static std::string text(const Elf_Data* strings, std::uint64_t offset) {
        if (strings == nullptr || offset >= strings->d_size) return {};
        const std::string_view rest =
            std::string_view(static_cast<const char*>(strings->d_buf), strings->d_size).substr(offset, max_entries);
        return std::string(rest.substr(0, rest.find('\0')));
    }
    /// Both return the rest of a segment, or null if the file does not have it. libelf's functions accept null. @{
    Elf_Data* contents(const GElf_Phdr& segment, std::uint64_t start, Elf_Type type) const {
        return elf_getdata_rawchunk(m_file.get(), static_cast<std::int64_t>(segment.p_offset + start), segment.p_filesz - start, type);
    }
    Elf_Data* contents_at(std::uint64_t address, Elf_Type type) const {
        for (const GElf_Phdr& each : m_segments) {
            if (each.p_type == PT_LOAD && address - each.p_vaddr < each.p_filesz) return contents(each, address - each.p_vaddr, type);
        }
        return nullptr;
    }
    /// @}

    void read_dynamic(const GElf_Phdr& segment) {
        Elf_Data* const table = contents(segment, 0, ELF_T_DYN);
        std::vector<GElf_Dyn> entries;
        for (GElf_Dyn each; entries.size() < max_entries && gelf_getdyn(table, static_cast<int>(entries.size()), &each);) {
            if (each.d_tag == DT_NULL) break;
            if (each.d_tag == DT_STRTAB && m_strings == nullptr) m_strings = contents_at(each.d_un.d_ptr, ELF_T_BYTE);
            entries.push_back(each);
        }
        std::uint64_t defined = 0, needed = 0;
        for (std::size_t i = 0; m_strings != nullptr && i < entries.size(); ++i) {
            const std::int64_t tag = entries[i].d_tag;
            const std::uint64_t value = entries[i].d_un.d_val;
            if (tag == DT_NEEDED) m_summary.needed.push_back(text(m_strings, value));
            if (tag == DT_SONAME) m_summary.soname = text(m_strings, value);
            if (tag == DT_RPATH && leaves_origin(text(m_strings, value)))
                m_summary.absolute_rpath_tag = segment.p_offset + i * sizeof(GElf_Dyn);
            if (tag == DT_VERDEF) defined = value;
            if (tag == DT_VERNEED) needed = value;
        }
        if (defined != 0) read_defined_versions(contents_at(defined, ELF_T_VDEF));
        if (needed != 0) read_needed_versions(contents_at(needed, ELF_T_VNEED));
    }

    /// Returns -1, which libelf refuses, for an offset that its functions cannot take or would read misaligned.
    static int advanced(int offset, std::uint32_t step) noexcept {
        const std::int64_t sum = std::int64_t{offset} + step;
        return step == 0 || step % 4 != 0 || sum > std::numeric_limits<int>::max() ? -1 : static_cast<int>(sum);
    }
    void read_defined_versions(Elf_Data* list) {
        GElf_Verdef entry;
        GElf_Verdaux name;
        for (int at = 0; m_summary.versions.size() < max_entries && gelf_getverdef(list, at, &entry); at = advanced(at, entry.vd_next)) {
            if (gelf_getverdaux(list, advanced(at, entry.vd_aux), &name) == nullptr) return;
            m_summary.versions.push_back(text(m_strings, name.vda_name));
        }
    }
    void read_needed_versions(Elf_Data* list) {
        GElf_Verneed library;
        GElf_Vernaux name;
        for (int at = 0; gelf_getverneed(list, at, &library); at = advanced(at, library.vn_next)) {
            for (int next = advanced(at, library.vn_aux); gelf_getvernaux(list, next, &name); next = advanced(next, name.vna_next)) {
                if (m_summary.needed_versions.size() == max_entries) return;
                m_summary.needed_versions.emplace_back(text(m_strings, library.vn_file), text(m_strings, name.vna_name));
            }
        }
    }

    std::unique_ptr<Elf, int (*)(Elf*)> m_file;
    std::vector<GElf_Phdr> m_segments;
    const Elf_Data* m_strings = nullptr;
    elf_summary m_summary;
};

void start_libelf() { [[maybe_unused]] static const unsigned version = elf_version(EV_CURRENT); }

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
    start_libelf();
    std::string copy(bytes);  // libelf may write to it
    return elf_reader(elf_memory(copy.data(), copy.size())).read();
}

elf_summary read_elf(const std::string& path) {
    if (std::filesystem::file_size(path) == 0) return {};
    const covey::util::descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) throw std::system_error(errno, std::generic_category(), path);
    start_libelf();
    return elf_reader(elf_begin(file.get(), ELF_C_READ_MMAP, nullptr)).read();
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
