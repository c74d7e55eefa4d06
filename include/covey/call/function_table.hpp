// The table of functions that a program can run for others. It describes the program, so there is one per process.
#pragma once

#include <covey/core/config.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>

namespace covey {

class served_call;

/// One function or lambda. Lives as long as the program.
struct function_entry {
    /// Mangled. Exposed functions have the same name in every build; lambdas only within one.
    const char* name = nullptr;
    /// Of result and parameter types (wire/schema.hpp).
    std::uint64_t schema = 0;
    /// Bytes of captured values that travel before the arguments.
    std::uint32_t closure_bytes = 0;
    /// May be called by another build, by name.
    bool named = false;
    /// To find the entry of a plain function pointer; null for lambdas.
    void (*address)() = nullptr;
    /// Decodes the arguments, runs the function, sends the reply.
    task<void> (*serve)(served_call&) = nullptr;
    /// Trailing parameters that are std::optional, as many as another build may lack: beyond these they are as all others.
    static constexpr std::size_t optionals_max = 8;
    /// How many there are, and the schemas with none of them, with the first, and so on, but for all. @{
    std::size_t optionals = 0;
    const std::uint64_t* shorter = nullptr;
    /// @}
    /// The schema that a caller has who knows so many of the optional parameters.
    std::uint64_t schema_with(std::size_t known) const noexcept { return known < optionals ? shorter[known] : schema; }
    /// Place in the frozen table; set by freeze().
    mutable std::atomic<std::uint32_t> index{UINT32_MAX};
    /// Hash of the name without parameters, which is the same in builds that differ in these; set by freeze().
    mutable std::atomic<std::uint64_t> general_name{0};
    /// It runs as control work (see control_fn); set by freeze().
    mutable std::atomic<bool> is_control{false};
    /// Calls a lambda, given its captures and arguments; null for functions.
    void (*thunk)() = nullptr;
    /// Returns true if `count` closures hold an address of this process; null if they cannot.
    bool (*finds_address)(const void* captures, std::size_t count) = nullptr;

    /// For messages: "count_words(std::string)".
    std::string readable_name() const;
};

/// Entries register before main, by static initialisation. The first peer to start freezes the table: sorted by name, so
/// that two processes of one build have the same indices. Registering afterwards (from a library loaded later) only
/// prints a warning, and calls of that function throw errc::unknown_function. Thread-safe after freeze().
class function_table {
public:
    /// That of the program.
    static function_table& instance() noexcept;

    /// Before freeze() only.
    void add(const function_entry& entry) noexcept;
    /// Throws errc::unknown_function if the table was frozen without this entry.
    void check_in_time(const function_entry& entry) const;
    /// Marks an entry as a control function. Before freeze() only.
    void add_control(const function_entry& entry) noexcept;
    /// Idempotent.
    void freeze();

    /// Null: the index is out of range. The index comes from the wire.
    const function_entry* at(std::uint32_t index) const noexcept;
    /// The named entries of this general name: overloads, as a rule one.
    std::span<const function_entry* const> by_name(std::uint64_t general_name) const noexcept;
    /// Null: not exposed. Works before freeze(), too.
    const function_entry* by_address(void (*address)()) const noexcept;

    std::size_t size() const noexcept;
    /// Over names, schemas and closure sizes, in order: equal digests mean equal tables.
    std::uint64_t digest() const noexcept;

private:
    function_table() noexcept = default;
    struct state;
    static state& data() noexcept;
};

/// Registers an entry during static initialisation.
struct function_registration {
    /// `entry` must live as long as the program.
    explicit function_registration(const function_entry& entry) noexcept { function_table::instance().add(entry); }
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/function_table.ipp>
#endif
