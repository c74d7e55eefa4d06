// The stand-in's streams, events, memory and generators.
#include "stand_in.hpp"

#include <gpu/fake_runtime.hpp>

#include <covey/core/random.hpp>

#include <ATen/CPUGeneratorImpl.h>
#include <ATen/detail/CUDAHooksInterface.h>
#include <c10/core/Allocator.h>
#include <c10/core/impl/DeviceGuardImplInterface.h>

#include <array>
#include <cstring>

namespace stand_in {

namespace {

using fake_cuda::runtime;
using recording = CUevent_st::recording;

void require(cudaError_t result) { TORCH_CHECK(result == cudaSuccess, "stand-in: ", cudaGetErrorString(result)); }

/// Needs the runtime's mutex.
struct late_stream {
    bool is_due(std::uint64_t number) const {
        const auto is_needed = [number](const auto& mark) { return mark.first >= number && mark.second->is_awaited; };
        return number <= released || std::any_of(marks.begin(), marks.end(), is_needed);
    }

    cudaStream_t handle = nullptr;
    std::uint64_t enqueued = 0, released = 0;
    std::vector<std::pair<std::uint64_t, std::shared_ptr<recording>>> marks;  // events, and the work before each
};

struct device_state {
    static constexpr std::size_t heap_bytes = std::size_t{32} << 20;

    std::array<late_stream, 2> streams;  // the default one, and the pool
    counts counted;
    std::byte* heap = nullptr;
    std::size_t heap_used = 0;
    std::multimap<std::size_t, void*> free_blocks;  // by size
    at::Generator generator;
};

struct machine {
    machine() {
        fake_cuda::set_devices(devices);
        const int before = fake_cuda::t_device;
        for (int i = 0; i < devices; ++i) {
            device_state& each = all.at(static_cast<std::size_t>(i));
            each.generator = at::detail::createCPUGenerator(static_cast<std::uint64_t>(i) + 100);
            require(cudaSetDevice(i));
            for (late_stream& stream : each.streams) require(cudaStreamCreateWithFlags(&stream.handle, cudaStreamNonBlocking));
            void* heap = nullptr;
            require(cudaMalloc(&heap, device_state::heap_bytes));
            each.heap = static_cast<std::byte*>(heap);
        }
        require(cudaSetDevice(before));
    }

    std::array<device_state, devices> all;
    covey::random_source random{0};
};

machine& the_machine() {
    static auto* const one = new machine;  // tensors may outlive static destructors
    return *one;
}

std::size_t index_of(c10::Device device) { return static_cast<std::size_t>(device.has_index() ? device.index() : fake_cuda::t_device); }
device_state& state_of(c10::Device device) { return the_machine().all.at(index_of(device)); }
late_stream& state_of(const c10::Stream& stream) { return state_of(stream.device()).streams.at(static_cast<std::size_t>(stream.id())); }

thread_local std::array<c10::StreamId, devices> t_streams{};

c10::Stream stream_with(c10::Device device, c10::StreamId id) {
    return c10::Stream(c10::Stream::UNSAFE, {c10::kCUDA, static_cast<c10::DeviceIndex>(index_of(device))}, id);
}
c10::Stream current_stream(c10::Device device) { return stream_with(device, t_streams.at(index_of(device))); }

/// Not through cudaStreamSynchronize, which would also wait for what autograd's thread adds meanwhile, and nobody has released.
void wait_for(const c10::Stream& stream, std::size_t bytes_to_host) {
    late_stream& late = state_of(stream);
    counts& counted = state_of(stream.device()).counted;
    bool has_passed = false;
    const auto pass = [&has_passed] {
        const std::lock_guard lock(runtime::get().mutex);
        has_passed = true;
    };
    std::unique_lock lock(runtime::get().mutex);
    ++counted.waits;
    counted.bytes_to_host += bytes_to_host;
    late.released = late.enqueued;
    require(runtime::get().put(late.handle, {.run = pass}));
    runtime::get().news.wait(lock, [&has_passed] { return has_passed; });
}

class device_guard final : public c10::impl::DeviceGuardImplInterface {
public:
    c10::DeviceType type() const override { return c10::kCUDA; }
    c10::DeviceIndex deviceCount() const noexcept override { return devices; }
    c10::Device getDevice() const override { return {c10::kCUDA, static_cast<c10::DeviceIndex>(fake_cuda::t_device)}; }
    void setDevice(c10::Device device) const override {
        TORCH_CHECK(device.has_index() && device.index() < devices, "stand-in: invalid device ordinal");
        uncheckedSetDevice(device);
    }
    void uncheckedSetDevice(c10::Device device) const noexcept override { fake_cuda::t_device = static_cast<int>(index_of(device)); }
    c10::Device exchangeDevice(c10::Device device) const override {
        const c10::Device before = getDevice();
        setDevice(device);
        return before;
    }

    c10::Stream getStream(c10::Device device) const override { return current_stream(device); }
    c10::Stream getDefaultStream(c10::Device device) const override { return stream_with(device, 0); }
    c10::Stream getStreamFromGlobalPool(c10::Device device, bool /*is_urgent*/) const override { return stream_with(device, 1); }
    c10::Stream exchangeStream(c10::Stream stream) const override {
        return stream_with(stream.device(), std::exchange(t_streams.at(index_of(stream.device())), stream.id()));
    }
    void synchronizeStream(const c10::Stream& stream) const override { wait_for(stream, 0); }

    void record(void** event, const c10::Stream& stream, c10::DeviceIndex /*index*/, c10::EventFlag /*flag*/) const override {
        late_stream& late = state_of(stream);
        auto* handle = static_cast<cudaEvent_t>(*event);
        if (handle == nullptr) {
            const c10::Device before = exchangeDevice(stream.device());
            require(cudaEventCreateWithFlags(&handle, cudaEventDisableTiming));
            setDevice(before);
            *event = handle;
        }
        require(cudaEventRecord(handle, late.handle));
        const std::lock_guard lock(runtime::get().mutex);
        std::erase_if(late.marks, [](const auto& mark) { return mark.second->has_passed; });
        late.marks.emplace_back(late.enqueued, handle->last);
    }
    void block(void* event, const c10::Stream& stream) const override {
        require(cudaStreamWaitEvent(state_of(stream).handle, static_cast<cudaEvent_t>(event), 0));
    }
    bool queryEvent(void* event) const override { return cudaEventQuery(static_cast<cudaEvent_t>(event)) == cudaSuccess; }
    void synchronizeEvent(void* event) const override {
        auto* const handle = static_cast<cudaEvent_t>(event);
        std::unique_lock lock(runtime::get().mutex);
        ++the_machine().all.at(static_cast<std::size_t>(handle->device)).counted.waits;
        handle->last->is_awaited = true;
        runtime::get().news.notify_all();
        runtime::get().news.wait(lock, [handle] { return handle->last->has_passed; });
    }
    /// Not through the fake runtime, which forbids what CUDA allows and libtorch does: destroying an event that is pending.
    void destroyEvent(void* event, c10::DeviceIndex /*index*/) const noexcept override {
        const std::unique_ptr<CUevent_st> handle(static_cast<cudaEvent_t>(event));
        const std::lock_guard lock(runtime::get().mutex);
        runtime::get().events.erase(handle.get());
    }
};

class caching_allocator final : public c10::Allocator {
public:
    c10::DataPtr allocate(std::size_t bytes) override {
        const c10::Device device = device_guard().getDevice();
        if (bytes == 0) return {nullptr, device};
        auto taken = std::make_unique<block>(block{&state_of(device), nullptr, (bytes + 511) / 512 * 512});
        {
            const std::lock_guard lock(mutex());
            device_state& home = *taken->home;
            if (const auto found = home.free_blocks.find(taken->bytes); found != home.free_blocks.end()) {
                taken->memory = home.free_blocks.extract(found).mapped();
            } else {
                TORCH_CHECK(home.heap_used + taken->bytes <= device_state::heap_bytes, "stand-in: out of memory");
                taken->memory = home.heap + std::exchange(home.heap_used, home.heap_used + taken->bytes);
            }
        }
        void* const memory = taken->memory;
        enqueue(device, [at = fake_cuda::on_device(memory), bytes] { std::memset(at, 0xFF, bytes); });  // NaN, as from an earlier user
        return {memory, taken.release(), &release, device};
    }
    void copy_data(void* to, const void* from, std::size_t bytes) const override {
        enqueue(c10::kCUDA, [=] { std::memcpy(fake_cuda::on_device(to), fake_cuda::on_device(from), bytes); });
    }

private:
    struct block {
        device_state* home;
        void* memory;
        std::size_t bytes;
    };

    static std::mutex& mutex() {
        static std::mutex one;
        return one;
    }
    static void release(void* context) {
        const std::unique_ptr<block> freed(static_cast<block*>(context));
        const std::lock_guard lock(mutex());
        freed->home->free_blocks.emplace(freed->bytes, freed->memory);
    }
};

struct hooks final : at::CUDAHooksInterface {
    void init() const override { the_machine(); }
    bool isBuilt() const override { return true; }
    bool isAvailable() const override { return true; }
    bool hasCUDA() const override { return true; }
    bool hasPrimaryContext(c10::DeviceIndex /*index*/) const override { return true; }
    c10::DeviceIndex deviceCount() const override { return devices; }
    int getNumGPUs() const override { return devices; }
    c10::DeviceIndex getCurrentDevice() const override { return device_guard().getDevice().index(); }
    const at::Generator& getDefaultGenerator(c10::DeviceIndex index) const override {
        return state_of(c10::Device(c10::kCUDA, index)).generator;
    }
};

/// Autograd counts the devices only once, so this must precede every test.
[[maybe_unused]] const bool is_registered = [] {
    c10::impl::registerDeviceGuard(c10::kCUDA, new device_guard);
    c10::SetAllocator(c10::kCUDA, allocator());
    at::CUDAHooksRegistry()->Register("CUDAHooks", [](at::CUDAHooksArgs /*none*/) { return std::make_unique<hooks>(); });
    return true;
}();

}  // namespace

void set_schedule(std::uint64_t seed) {
    machine& all = the_machine();
    fake_cuda::shuffle_streams(seed);
    const std::lock_guard lock(runtime::get().mutex);
    all.random = covey::random_source(seed);
}

counts counts_of(c10::Device device) {
    const device_state& state = state_of(device);
    const std::lock_guard lock(runtime::get().mutex);
    return state.counted;
}

void enqueue(c10::Device device, std::function<void()> work) {
    late_stream& late = state_of(current_stream(device));
    const auto run = [work = std::move(work)] {
        try {
            work();
        } catch (const std::exception& failure) {
            const std::lock_guard lock(runtime::get().mutex);
            runtime::get().violate(std::string("a kernel of libtorch failed: ") + failure.what());
        }
    };
    const std::lock_guard lock(runtime::get().mutex);
    const std::uint64_t number = ++late.enqueued;
    covey::random_source& random = the_machine().random;
    if (random.chance(0.05)) late.released += random.below(number - late.released + 1);
    require(runtime::get().put(late.handle, {.run = run, .is_ready = [&late, number] { return late.is_due(number); }}));
}

void synchronize(c10::Device device, std::size_t bytes_to_host) { wait_for(current_stream(device), bytes_to_host); }

c10::Allocator* allocator() {
    static auto* const one = new caching_allocator;
    return one;
}

}  // namespace stand_in
