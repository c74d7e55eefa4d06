// The hash by which peers recognize their own build: that of the executable and of the program's own libraries.
#pragma once

#include <covey/call/build.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/impl/build.ipp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <span>
#include <vector>

#include <link.h>
#include <sys/stat.h>

namespace covey::detail {

/// An executable or shared library in this process.
class loaded_object {
public:
    explicit loaded_object(const dl_phdr_info& info) noexcept : m_info(info) {}

    std::string_view file_name() const noexcept { return without_folder(m_info.dlpi_name); }

    bool contains(const void* address) const noexcept {
        const auto offset = reinterpret_cast<std::uintptr_t>(address) - m_info.dlpi_addr;
        return std::ranges::any_of(segments(),
                                   [offset](const auto& each) { return each.p_type == PT_LOAD && offset - each.p_vaddr < each.p_memsz; });
    }

    /// Returns the file names of the libraries that it is linked to.
    std::vector<std::string_view> needed() const {
        const auto dynamic = std::ranges::find_if(segments(), [](const auto& each) { return each.p_type == PT_DYNAMIC; });
        if (dynamic == segments().end()) return {};
        // NOLINTBEGIN(performance-no-int-to-ptr): the loader gives addresses as numbers
        const auto* const entries = reinterpret_cast<const ElfW(Dyn)*>(m_info.dlpi_addr + dynamic->p_vaddr);
        std::uintptr_t strings = 0;
        for (const auto* each = entries; each->d_tag != DT_NULL; ++each) {
            if (each->d_tag == DT_STRTAB) strings = each->d_un.d_ptr;
        }
        if (strings < m_info.dlpi_addr) strings += m_info.dlpi_addr;  // not every loader relocates it
        std::vector<std::string_view> names;
        for (const auto* each = entries; each->d_tag != DT_NULL; ++each) {
            if (each->d_tag == DT_NEEDED) names.push_back(without_folder(reinterpret_cast<const char*>(strings + each->d_un.d_val)));
        }
        // NOLINTEND(performance-no-int-to-ptr)
        return names;
    }

    /// Returns its build id. Without one, a hash of the file, or only the size of a file that would delay the start.
    std::string version() const {
        constexpr off_t max_hashed_bytes = 32 << 20;
        std::string id;
        dl_phdr_info info = m_info;
        read_build_id(&info, sizeof info, &id);
        struct stat file{};
        if (!id.empty() || ::stat(m_info.dlpi_name, &file) != 0) return id;
        return file.st_size > max_hashed_bytes ? std::to_string(file.st_size) : hash_file(m_info.dlpi_name);
    }

private:
    static std::string_view without_folder(std::string_view path) noexcept { return path.substr(path.rfind('/') + 1); }
    std::span<const ElfW(Phdr)> segments() const noexcept { return {m_info.dlpi_phdr, m_info.dlpi_phnum}; }

    dl_phdr_info m_info;
};

/// A library belongs to the program if it has remote functions, or if the program links to it by a name without a version. Versioned
/// ones such as libc.so.6 differ between hosts that are updated at different times, and keep their behaviour.
inline std::uint64_t hash_program() {
    std::vector<loaded_object> objects;
    const auto add = [](dl_phdr_info* info, std::size_t, void* all) {
        static_cast<std::vector<loaded_object>*>(all)->emplace_back(*info);
        return 0;
    };
    ::dl_iterate_phdr(add, &objects);

    std::vector<const loaded_object*> own{&objects.front()};
    const auto include_if = [&](auto is_own) {
        const auto found = std::ranges::find_if(objects, is_own);
        if (found != objects.end() && std::ranges::find(own, &*found) == own.end()) own.push_back(&*found);
    };
    const function_table& table = function_table::instance();
    for (std::uint32_t i = 0; i < table.size(); ++i) {
        const function_entry* const entry = table.at(i);
        for (const void* const address : {static_cast<const void*>(entry), reinterpret_cast<const void*>(entry->address)})
            include_if([address](const loaded_object& each) { return each.contains(address); });
    }
    for (std::size_t i = 0; i < own.size(); ++i) {  // NOLINT(modernize-loop-convert): it grows
        for (const std::string_view name : own[i]->needed()) {
            if (name.ends_with(".so")) include_if([name](const loaded_object& each) { return each.file_name() == name; });
        }
    }
    std::uint64_t hash = fnv1a(build_id());
    for (const loaded_object* const library : std::span(own).subspan(1)) hash += fnv1a(library->version());
    return hash;
}

struct build_claims {
    std::mutex mutex;
    std::size_t count = 0;
    std::atomic<std::uint64_t> hash{0};
};
inline constinit build_claims all_build_claims;

COVEY_INLINE build_claim::build_claim(std::string_view tag) {
    function_table::instance().freeze();
    static const std::uint64_t program = hash_program();
    const std::uint64_t hash = tag.empty() ? program : fnv1a(tag);
    const std::lock_guard lock(all_build_claims.mutex);
    if (all_build_claims.count != 0 && hash != current())
        throw error(errc::bad_argument, "another peer of this process has a different build_tag; give all of them the same");
    all_build_claims.hash.store(hash, std::memory_order_relaxed);
    ++all_build_claims.count;
}

COVEY_INLINE build_claim::~build_claim() {
    const std::lock_guard lock(all_build_claims.mutex);
    --all_build_claims.count;
}

COVEY_INLINE std::uint64_t build_claim::current() noexcept { return all_build_claims.hash.load(std::memory_order_relaxed); }

}  // namespace covey::detail
