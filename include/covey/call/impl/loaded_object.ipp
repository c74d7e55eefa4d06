// The executable and shared libraries in this process, as the loader has mapped them.
#pragma once

#include <covey/core/detail/descriptor.hpp>
#include <covey/core/hash.hpp>
#include <covey/util/files.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include <fcntl.h>
#include <link.h>
#include <unistd.h>

namespace covey::detail {

/// An executable or shared library in this process. It copies what it needs, because another thread may unload the library.
class loaded_object {
public:
    /// Call it from the callback of dl_iterate_phdr.
    explicit loaded_object(dl_phdr_info& info)
        : m_path(info.dlpi_name != nullptr ? info.dlpi_name : ""),
          m_base(info.dlpi_addr),
          m_segments(info.dlpi_phdr, info.dlpi_phdr + info.dlpi_phnum),
          m_name(without_folder(m_path)) {
        read_build_id();
        read_dynamic_section();
    }

    /// Returns all of them, the executable first.
    static std::vector<loaded_object> all() {
        std::vector<loaded_object> objects;
        const auto add = [](dl_phdr_info* info, std::size_t, void* to) {
            static_cast<std::vector<loaded_object>*>(to)->emplace_back(*info);
            return 0;
        };
        ::dl_iterate_phdr(add, &objects);
        return objects;
    }

    /// Returns its SONAME, or else the name of its file.
    std::string_view name() const noexcept { return m_name; }

    /// Returns the build ID that the linker gave it, in hex, or an empty string.
    const std::string& build_id() const noexcept { return m_build_id; }

    bool contains(std::uintptr_t address) const noexcept {
        const std::uintptr_t offset = address - m_base;
        return std::ranges::any_of(m_segments,
                                   [offset](const auto& each) { return each.p_type == PT_LOAD && offset - each.p_vaddr < each.p_memsz; });
    }

    /// Returns true if it is linked directly to that library.
    bool needs(const loaded_object& library) const noexcept {
        const std::string_view file = without_folder(library.m_path);
        return std::ranges::any_of(m_needed, [&](const std::string& each) { return each == library.m_name || each == file; });
    }

    /// Returns true if it defines a symbol version that starts so, such as "GLIBC_".
    bool defines_version(std::string_view prefix) const noexcept {
        return std::ranges::any_of(m_versions, [prefix](const std::string& each) { return each.starts_with(prefix); });
    }

    /// Returns true if it is small, and imports or exports this symbol.
    bool has_symbol(std::string_view symbol) const { return m_symbols.find(std::string(symbol) + '\0') != std::string::npos; }

    /// Returns a hash of its build ID, or without one of the code and data that were loaded.
    std::uint64_t identity() const {
        if (!m_build_id.empty()) return fnv1a(m_build_id);
        const std::string path = mapped_path();
        const descriptor file(::open(is_executable(path) ? executable_link : path.c_str(), O_RDONLY | O_CLOEXEC));
        if (file && mapped_path() == path) return hash_segments(file.get(), false);
        // The file was replaced or removed, and the initial values of its variables with it. So the result equals that of no intact file.
        const descriptor memory(::open("/proc/self/mem", O_RDONLY | O_CLOEXEC));
        return hash_segments(memory.get(), true);
    }

private:
    using segment = ElfW(Phdr);

    static std::string_view without_folder(std::string_view path) noexcept { return path.substr(path.rfind('/') + 1); }

    /// False for a program that its loader was asked to run.
    static bool is_executable(const std::string& path) {
        std::string target(path.size() + 1, '\0');
        return ::readlink(executable_link, target.data(), target.size()) == std::ssize(path) && target.starts_with(path);
    }

    const segment* find_segment(ElfW(Word) type) const noexcept {
        const auto found = std::ranges::find(m_segments, type, &segment::p_type);
        return found != m_segments.end() ? &*found : nullptr;
    }

    // NOLINTBEGIN(performance-no-int-to-ptr): the loader gives addresses as numbers
    void read_build_id() {
        const auto padded = [](std::size_t size) { return (size + 3) & ~std::size_t{3}; };
        for (const segment& each : m_segments) {
            if (each.p_type != PT_NOTE) continue;
            const char* at = reinterpret_cast<const char*>(m_base + each.p_vaddr);
            for (const char* const end = at + each.p_memsz; at + sizeof(ElfW(Nhdr)) <= end;) {
                ElfW(Nhdr) note;
                std::memcpy(&note, at, sizeof note);
                const char* const owner = at + sizeof note;
                const char* const description = owner + padded(note.n_namesz);
                if (note.n_type == NT_GNU_BUILD_ID && note.n_namesz == 4 && std::memcmp(owner, "GNU", 4) == 0) {
                    m_build_id = util::to_hex(std::string_view(description, note.n_descsz).substr(0, 32));
                    return;
                }
                at = description + padded(note.n_descsz);
            }
        }
    }

    void read_dynamic_section() {
        const segment* const dynamic = find_segment(PT_DYNAMIC);
        if (dynamic == nullptr) return;
        const auto* const entries = reinterpret_cast<const ElfW(Dyn)*>(m_base + dynamic->p_vaddr);
        const auto address_of = [&](ElfW(Sxword) tag) -> const char* {
            for (const auto* each = entries; each->d_tag != DT_NULL; ++each) {
                if (each->d_tag != tag) continue;
                const std::uintptr_t address = each->d_un.d_ptr;  // the loader relocates only some entries
                return reinterpret_cast<const char*>(contains(address) ? address : m_base + address);
            }
            return nullptr;
        };
        const char* const strings = address_of(DT_STRTAB);
        if (strings == nullptr) return;
        for (const auto* each = entries; each->d_tag != DT_NULL; ++each) {
            if (each->d_tag == DT_NEEDED) m_needed.emplace_back(without_folder(strings + each->d_un.d_val));
            if (each->d_tag == DT_SONAME) m_name = strings + each->d_un.d_val;
            if (each->d_tag == DT_STRSZ && each->d_un.d_val <= block_bytes) m_symbols.assign(strings, each->d_un.d_val);
        }
        for (const char* at = address_of(DT_VERDEF); at != nullptr;) {
            const auto& version = *reinterpret_cast<const ElfW(Verdef)*>(at);
            m_versions.emplace_back(strings + reinterpret_cast<const ElfW(Verdaux)*>(at + version.vd_aux)->vda_name);
            at = version.vd_next != 0 ? at + version.vd_next : nullptr;
        }
    }
    // NOLINTEND(performance-no-int-to-ptr)

    /// Returns where the mapped file is now. If it was replaced or removed, the kernel appends " (deleted)", so opening the path fails.
    std::string mapped_path() const {
        const descriptor maps(::open("/proc/self/maps", O_RDONLY | O_CLOEXEC));
        const segment* const first = find_segment(PT_LOAD);
        if (!maps || first == nullptr) return m_path;
        std::string text, block(block_bytes, '\0');
        for (std::int64_t n = 0; (n = util::read_all(maps.get(), std::as_writable_bytes(std::span(block)))) > 0;)
            text.append(block, 0, static_cast<std::size_t>(n));
        const std::uintptr_t address = m_base + first->p_vaddr;
        for (std::size_t at = 0, end = 0; (end = text.find('\n', at)) != std::string::npos; at = end + 1) {
            char* rest = nullptr;  // the line is "START-END PERMISSIONS OFFSET DEVICE INODE PATH"
            if (address < std::strtoull(text.c_str() + at, &rest, 16) || address >= std::strtoull(rest + 1, nullptr, 16)) continue;
            const std::size_t path = text.find('/', at);
            return path < end ? text.substr(path, end - path) : m_path;
        }
        return m_path;
    }

    /// Hashes what the loader maps from the file, or of the memory what is read-only. Leaves out the ELF header and the dynamic section,
    /// which stripping or a new search path changes in a copy of the same code.
    std::uint64_t hash_segments(int source, bool is_memory) const {
        const segment* const dynamic = find_segment(PT_DYNAMIC);
        std::uint64_t hash = is_memory ? 1 : 0;
        std::vector<std::uint64_t> words(block_bytes / sizeof(std::uint64_t));
        const auto add = [&](const segment& of, std::uint64_t from, std::uint64_t to) {
            const std::uint64_t start = is_memory ? m_base + of.p_vaddr : of.p_offset;
            for (; from < to; from += block_bytes) {
                const std::size_t size = std::min<std::uint64_t>(block_bytes, to - from), count = (size + 7) / 8;
                words[count - 1] = 0;
                const std::int64_t n =
                    util::read_all(source, std::as_writable_bytes(std::span(words)).first(size), static_cast<std::int64_t>(start + from));
                hash = hash_combine(hash, static_cast<std::uint64_t>(n));
                if (n != static_cast<std::int64_t>(size)) return;
                for (const std::uint64_t word : std::span(words).first(count)) hash = mix64(hash ^ word);
            }
        };
        for (const segment& each : m_segments) {
            if (each.p_type != PT_LOAD || (is_memory && (each.p_flags & PF_W) != 0)) continue;
            std::uint64_t from = each.p_offset == 0 ? sizeof(ElfW(Ehdr)) : 0;
            if (dynamic != nullptr && dynamic->p_vaddr - each.p_vaddr < each.p_filesz) {
                add(each, from, dynamic->p_vaddr - each.p_vaddr);
                from = dynamic->p_vaddr - each.p_vaddr + dynamic->p_filesz;
            }
            add(each, from, each.p_filesz);
        }
        return hash;
    }

    /// It opens the executable even after that was replaced or removed.
    static constexpr const char* executable_link = "/proc/self/exe";
    static constexpr std::size_t block_bytes = 1 << 16;

    std::string m_path;
    std::uintptr_t m_base;
    std::vector<segment> m_segments;
    std::string m_name, m_build_id, m_symbols;
    std::vector<std::string> m_needed, m_versions;
};

}  // namespace covey::detail
