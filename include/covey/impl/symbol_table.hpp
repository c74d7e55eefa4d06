// Names functions from an ELF file's symbol table, for stacks that addr2line does not resolve in time.
#pragma once

#include <covey/wire/demangle.hpp>

#include <cstdint>
#include <fstream>
#include <string>
#include <vector>

#include <link.h>

namespace covey::detail {

class symbol_table {
public:
    /// The table is empty if the file is stripped or cannot be read.
    explicit symbol_table(const std::string& path) : m_file(path, std::ios::binary) {
        const auto header = read<ElfW(Ehdr)>(0, 1);
        if (header.empty()) return;
        const auto sections = read<ElfW(Shdr)>(header[0].e_shoff, header[0].e_shnum);
        for (const auto& each : sections) {
            if (each.sh_type != SHT_SYMTAB || each.sh_link >= sections.size()) continue;
            m_symbols = read<ElfW(Sym)>(each.sh_offset, each.sh_size / sizeof(ElfW(Sym)));
            m_names = sections[each.sh_link].sh_offset;
        }
    }

    /// Returns the function that contains an address of the file, or an empty string.
    std::string function_at(std::uintptr_t address) {
        for (const auto& each : m_symbols) {
            if (ELF64_ST_TYPE(each.st_info) != STT_FUNC || address - each.st_value >= each.st_size) continue;
            std::string name;
            std::getline(m_file.seekg(static_cast<std::streamoff>(m_names + each.st_name)), name, '\0');
            return name.starts_with("_Z") ? demangle(name.c_str()) : name;
        }
        return {};
    }

private:
    template <class Record>
    std::vector<Record> read(std::uint64_t offset, std::uint64_t count) {
        constexpr std::uint64_t max_count = 10'000'000;
        if (count > max_count) return {};
        std::vector<Record> records(count);
        m_file.seekg(static_cast<std::streamoff>(offset));
        if (!m_file.read(reinterpret_cast<char*>(records.data()), static_cast<std::streamsize>(count * sizeof(Record)))) return {};
        return records;
    }

    std::ifstream m_file;
    std::vector<ElfW(Sym)> m_symbols;
    std::uint64_t m_names = 0;  // offset of the string table
};

}  // namespace covey::detail
