// python::stage: a Python class as a stage of a dataset. Link covey::data and covey::python.
#pragma once

#include <covey/data/ipc.hpp>
#include <covey/data/options.hpp>
#include <covey/python/call.hpp>
#include <covey/python/detail/own_process.hpp>

#include <memory>
#include <string>
#include <string_view>

namespace covey::python {

/// `rows.map_batches<python::stage>({.batch_size = 32}, "models.Encoder", arguments...)`: each instance of the pool constructs the Python
/// class in a process of its own, which sees the instance's GPUs and has threads for its cores. The class is called with a
/// `pyarrow.RecordBatch`, or its method is if the name ends in one. It returns a record batch, a table, a data frame or a dict of columns.
/// If the class has a `pyarrow.Schema` as its `output_schema`, the results get those columns.
///
/// What it raises is a python::exception. A process that dies is replaced, and its batch is repeated.
class stage : public data::foreign_model {
public:
    /// The arguments go to the constructor of the class.
    template <class... Args>
    explicit stage(std::string_view type, const Args&... args)
        : m_create(detail::request_of(detail::action::create, "covey._stage.Stage", type, args...)), m_type(type) {}

    /// For `map_batches`. @{
    task<void> on_start() { return m_process.start(m_create, cores); }
    task<void> on_stop() { return m_process.stop(); }
    task<data::batch> operator()(data::batch rows) const {
        const array<std::uint8_t> input = co_await python::share(data::to_ipc(rows));
        const detail::reply answer = co_await m_process.call(detail::request_of(detail::action::call_method, "apply", input));
        const auto output = std::make_shared<const array<std::uint8_t>>(detail::result_of<array<std::uint8_t>>(answer, m_type));
        co_return data::from_ipc({output->data(), output->size()}, output);
    }
    template <class... Args>
    static std::string source_version(std::string_view type, const Args&... /*args*/) {
        return detail::source_of(type);
    }
    /// @}

private:
    detail::request m_create;
    std::string m_type;
    detail::own_process m_process;
};

}  // namespace covey::python
