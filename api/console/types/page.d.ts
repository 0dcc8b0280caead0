// Types that all pages share.

interface PageProps {
  address: import('../lib/address.js').Address;
}

/** An event of a field of a form. */
interface FieldEvent {
  target: HTMLInputElement;
}
